package agenthost

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

func TestCounterCountsAcrossStepsInOneProcess(t *testing.T) {
	t.Parallel()
	h := newHost(t, "exec sh ../../../testdata/agents/counter.sh", ExecOptions{})
	testCounter(t, h)
	if n := h.log.Count("agent process started"); n != 1 {
		t.Errorf("%d processes for strictly sequential steps", n)
	}
}

// testCounter checks the behavior that all counter agents share, in any language.
func testCounter(t *testing.T, a agent.Agent) {
	t.Helper()
	s := step("x")
	for i := range 12 {
		s.Number = int64(i + 1)
		s.Input.ID = `odd "id" \ ,"tenant": <é> ` + strconv.Itoa(i)
		eff, err := a.Step(t.Context(), s)
		testkit.Must(t, err)
		for _, b := range [][]byte{eff.State, eff.Events[0].Data} {
			var got struct{ N int }
			if err := json.Unmarshal(b, &got); err != nil || got.N != i+1 {
				t.Fatalf("step %d: %s, %v", i+1, b, err)
			}
		}
		if len(eff.Events) != 1 || eff.Events[0].Type != "counted" {
			t.Fatalf("events %+v", eff.Events)
		}
		s.State = eff.State
	}
}

const wantFeatures = `"features":["batches","cancel_calls","cancel_unapproved","cancel_unstarted","cancellable","check_warning","confirmed","detail","exhausted","mismatch","parallel","pause","reply_to","revisions","topics","types","unattended","usage","withdraw"],`

func TestRequestHasTheSenderOfACommand(t *testing.T) {
	t.Parallel()
	s := step("i")
	s.Input.From, s.Input.ReplyTo = &agent.Sender{Node: "n", Agent: "a", Run: "r", ID: `"é/1`}, `\`
	s.Replay = agent.ReplayStep
	const want = `"from":{"node":"n","agent":"a","run":"r","id":"\"é/1"},"reply_to":"\\"},"replay":"step"}` + "\n"
	if got := appendFrame(nil, s, false); !bytes.HasSuffix(got, []byte(want)) {
		t.Errorf("got %s, want it to end with %s", got, want)
	}
}

func TestRequestHasTheAttributesOfAnEvent(t *testing.T) {
	t.Parallel()
	s := step("i")
	s.Input.Subject, s.Input.Time, s.Input.Extensions = `a"b`, "2026-01-31T13:00:00+01:00", json.RawMessage("{\"x\":[0.10,\n1]}")
	const want = `"source":"cli","subject":"a\"b","time":"2026-01-31T13:00:00+01:00","extensions":{"x":[0.10, 1]}}}` + "\n"
	if got := appendFrame(nil, s, false); !bytes.HasSuffix(got, []byte(want)) {
		t.Errorf("got %s, want it to end with %s", got, want)
	}
}

func TestRequestEmbedsStateAndDataWithoutReencoding(t *testing.T) {
	t.Parallel()
	s := step(`i"1`)
	s.State = json.RawMessage("{\"n\": 9007199254740993,\r\n \"x\":\"\\ud800\\n<\", \"input\":0.10}")
	s.Input.Data = json.RawMessage("[-0.0,\n{\"a\":1,\"a\":2}]")
	s.Now, s.Deadline = stepTime.In(time.FixedZone("", 3600)), stepTime.Truncate(time.Second)
	const want = `{"id":"t/r/b/1/i\"1","tenant":"t","run":"r","branch":"b","agent":"a","step":1,"attempt":1,` +
		`"now":"2026-02-03T04:05:06.000007Z","deadline":"2026-02-03T04:05:06.000000Z",` + wantFeatures +
		`"state":{"n": 9007199254740993,   "x":"\ud800\n<", "input":0.10},` +
		`"input":{"id":"i\"1","type":"in","data":[-0.0, {"a":1,"a":2}],"at":"2026-02-03T04:05:06.000007Z","source":"cli"}}` + "\n"
	if got := string(appendFrame(nil, s, false)); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if !bytes.Contains(s.State, []byte("\r\n")) {
		t.Error("the caller's state was changed")
	}
	s = agent.Step{Tenant: "t", Run: "r", Branch: "b", Agent: "a", Number: 2, Attempt: 3, Now: stepTime, Deadline: stepTime, LastError: "no\nway"}
	const bare = `{"id":"t/r/b/2/-","tenant":"t","run":"r","branch":"b","agent":"a","step":2,"attempt":3,` +
		`"now":"2026-02-03T04:05:06.000007Z","deadline":"2026-02-03T04:05:06.000007Z",` + wantFeatures +
		`"last_error_code":"other","state":null,"input":null,"last_error":"no\nway"}` + "\n"
	if got := string(appendFrame(nil, s, false)); got != bare {
		t.Errorf("got  %s\nwant %s", got, bare)
	}
}

func TestStateAndDataSurviveTheRoundTrip(t *testing.T) {
	t.Parallel()
	h := newHost(t, program("echo"), ExecOptions{})
	s := step("x")
	s.State = json.RawMessage(`{"n": 9007199254740993, "x":"\ud800\u00e9é<", "input":0.10}`)
	s.Input.Data = json.RawMessage(`[-0.0,{"a":1,"a":2}]`)
	eff, err := h.Step(t.Context(), s)
	testkit.Must(t, err)
	if string(eff.State) != string(s.State) || string(eff.Events[1].Data) != string(s.Input.Data) {
		t.Errorf("state %s\ndata %s", eff.State, eff.Events[1].Data)
	}
}

func TestAgentErrorsAreReturnedUnchanged(t *testing.T) {
	t.Parallel()
	for reply, want := range map[string]agent.Error{
		`"error":{"code":"terminal","message":"no such invoice"}`:           {Code: agent.Terminal, Message: "no such invoice"},
		`"error":{"code":"busy","message":"later","retry_after":"3s"}`:      {Code: agent.Busy, Message: "later", RetryAfter: 3 * time.Second},
		`"error":{"code":"retryable","message":"the model did not answer"}`: {Code: agent.Retryable, Message: "the model did not answer"},
	} {
		h := newHost(t, odd("say", reply), ExecOptions{})
		for range 2 { // an error reported by the agent keeps the process
			_, err := h.step("x")
			got, ok := errors.AsType[*agent.Error](err)
			if !ok || *got != want || err.Error() != want.Error() {
				t.Errorf("%s: %#v", reply, err)
			}
		}
		if n := h.log.Count("agent process started"); n != 1 {
			t.Errorf("%d processes", n)
		}
	}
}

func TestInvalidEffectsFailTheStepAndKeepTheProcess(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("say", `"events":[{"type":"x","foo":1}]`), ExecOptions{})
	for range 2 {
		h.fails("x", `invalid effects: events[0].foo: unknown field in the line "{\"id\":\"t/r/b/1/x\",`)
	}
	if _, err := h.step("x"); errors.As(err, new(*agent.Error)) {
		t.Error("invalid effects were reported as an *agent.Error")
	}
	if n := h.log.Count("agent process started"); n != 1 {
		t.Errorf("%d processes", n)
	}
}

func TestBrokenJSONOnStdoutIsQuotedInAProtocolError(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("say", `"state":`), ExecOptions{})
	for range 2 { // the second step gets a new process
		h.fails("x", `protocol error: not JSON: `, `in the line "{\"id\":\"t/r/b/1/x\",\"state\":}"`)
	}
	h.waitLog("agent process started", 2)
	h = newHost(t, `while read -r line; do printf '{"\001%0300d"\n' 7; done`, ExecOptions{})
	h.fails("x", "protocol error", `in the line "{\"\x01`+strings.Repeat("0", 197)+`"…`)
}

func TestALongLineIsAProtocolErrorAndNotBuffered(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("long"), ExecOptions{})
	h.fails("x", `protocol error: line longer than 33554432 bytes: "`+strings.Repeat("x", maxQuote)+`"…`)
}

func TestALineMayBeAsLongAsTheLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		in, line string
		err      error
	}{
		{"123456789012345678\nx", "123456789012345678", nil},
		{"1234567890123456789\n", "1234567890123456789", errProtocol},
		{"\nx", "", nil},
		{"12", "12", io.EOF},
	} {
		line, err := readLine(bufio.NewReaderSize(strings.NewReader(c.in), 16), 18)
		if string(line) != c.line || !errors.Is(err, c.err) {
			t.Errorf("%q: %q, %v", c.in, line, err)
		}
	}
}

func TestExitBeforeReplyReportsStatusAndStderr(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("crash"), ExecOptions{})
	for range 2 {
		h.fails("x", `exited before replying: exit status 3`, `last stderr line "boom: it \"broke\""`)
	}
	h = newHost(t, "nope --model m", ExecOptions{})
	h.fails("x", `exit status 127`, "nope: not found")
	h = newHost(t, odd("noend"), ExecOptions{})
	h.fails("x", "exit status 0", `stdout line without a newline "{\"id\":`)
	h = newHost(t, "exec >&-; read -r line; kill -KILL $$", ExecOptions{})
	h.fails("x", "signal: killed")
}

func TestAStaleReplyIsDroppedAndLogged(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	debug := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	h := newHost(t, odd("stale"), ExecOptions{Logger: debug})
	first := h.pid("x")
	if second := h.pid("y"); second != first {
		t.Error("the process was replaced")
	}
	testkit.Must(t, h.Close(t.Context())) // ensures that all output has been read
	if n := log.Count("stale reply dropped"); n != 6 {
		t.Errorf("%d stale replies, want 3 per step", n)
	}
}

func TestProcessFailureBetweenStepsFailsNoStep(t *testing.T) {
	t.Parallel()
	for after, seen := range map[string]string{
		`echo {\"broken`: "agent process will be replaced",
		`exit 7`:         "status=\"exit status 7\"",
		`kill -KILL $$`:  "status=\"signal: killed\"",
	} {
		h := newHost(t, odd("then", after), ExecOptions{})
		first := h.pid("x")
		h.waitLog(seen, 1)
		if second := h.pid("y"); second == first {
			t.Errorf("%s: the process was kept", after)
		}
	}
}

func TestAgentMayExitAfterEachStep(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("once"), ExecOptions{})
	seen := make(map[int]bool)
	for range 20 { // no delay, so that the exit races with the next request
		seen[h.pid("x")] = true
	}
	if len(seen) != 20 {
		t.Errorf("%d processes for 20 steps", len(seen))
	}
}

func TestReplyIsAcceptedAfterItsProcessExits(t *testing.T) {
	t.Parallel()
	p := &process{child: &subprocess.Process{Done: make(chan struct{})}}
	close(p.child.Done)
	for range 50 { // select picks at random
		c := &call{result: make(chan result, 1)}
		c.result <- result{effects: agent.Effects{Next: agent.Done}}
		if a := p.await(t.Context(), c, make(chan struct{}), time.Hour); a.fault != nil || a.effects.Next != agent.Done {
			t.Fatal(a.fault)
		}
	}
}

// The agent logs nothing else, because the rate limit could drop the line.
func TestLongStderrLineIsTruncated(t *testing.T) {
	t.Parallel()
	h := newHost(t, `head -c 1000000 /dev/zero | tr '\0' e >&2; echo >&2; `+odd("say", `"next":"wait"`), ExecOptions{})
	if _, err := h.Step(t.Context(), step("x")); err != nil {
		t.Fatal(err)
	}
	h.waitLog("text="+strings.Repeat("e", maxLogLine)+"\n", 1)
}

func TestLogFloodDoesNotBlockSteps(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("floods"), ExecOptions{})
	s := step("x")
	s.State = json.RawMessage(`"` + strings.Repeat("s", 100_000) + `"`) // more than a pipe holds
	for range 2 {
		if _, err := h.Step(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Must(t, h.Close(t.Context()))
	// Every line is logged or counted as dropped: three floods, each with 20,000 log lines and one stderr line.
	sum := h.log.Count("text=flood") + h.log.Count("text=eee")
	if sum > 30_000 { // far above the rate limit, even on a slow machine
		t.Errorf("%d lines are in the log", sum)
	}
	for _, m := range regexp.MustCompile(`lines dropped" .*lines=([0-9]+)`).FindAllStringSubmatch(h.log.String(), -1) {
		n, err := strconv.Atoi(m[1])
		testkit.Must(t, err)
		sum += n
	}
	if sum != 60_003 {
		t.Errorf("%d lines were logged or counted as dropped, want 60,003", sum)
	}
}

// The node's POSTRIDER_ variables may hold secrets, so agents must not inherit them.
func TestAgentsDoNotGetTheNodesSettings(t *testing.T) {
	t.Setenv("POSTRIDER_BROKER", "tcp://u:secret@broker")
	t.Setenv("OTHER", "stays")
	h := newHost(t, `echo "broker=$POSTRIDER_BROKER other=$OTHER" >&2; exec cat >/dev/null`, ExecOptions{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan struct{})
	go func() { _, _ = h.Step(ctx, step("x")); close(done) }()
	h.waitLog(`broker= other=stays`, 1)
	cancel()
	<-done
}

func TestProcessesAreBoundedAndAWaitHonoursItsContext(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("silent"), ExecOptions{Procs: 2})
	ctx, cancel := context.WithCancel(t.Context())
	var inFlight sync.WaitGroup
	for _, id := range []string{"x", "y"} {
		inFlight.Go(func() { _, _ = h.Step(ctx, step(id)) })
	}
	h.waitLog("in flight", 2)
	short, stop := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer stop()
	_, err := h.Step(short, step("z"))
	checkError(t, err, "agent a, step t/r/b/1/z: wait for a free process: context deadline exceeded")
	if n := h.log.Count("agent process started"); n != 2 {
		t.Errorf("%d processes", n)
	}
	cancel()
	inFlight.Wait()
}

func TestUnusedAgentStartsNothing(t *testing.T) {
	t.Parallel()
	h := newHost(t, odd("ok"), ExecOptions{})
	if err := h.Close(t.Context()); err != nil || h.log.Count("") != 1 {
		t.Error(err, h.log.String())
	}
}

func TestStepsRunInParallel(t *testing.T) {
	t.Parallel()
	e := NewExec("a", odd("ok"), ExecOptions{}) // the zero value works
	var all sync.WaitGroup
	for i := range 40 {
		all.Go(func() {
			if _, err := e.Step(t.Context(), step(strconv.Itoa(i))); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if err := e.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// A command may contain a secret, and more people can see step errors than the node's command line.
func TestErrorsDoNotRepeatTheCommand(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"DBPASS=hunter2 sh -c 'exit 3'", "DBPASS=hunter2 \x00"} { // the second cannot be started
		_, err := newHost(t, command, ExecOptions{}).Step(t.Context(), step("x"))
		if err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got error %v, want one without the command", err)
		}
	}
}

func TestPayloadIsOnlyForAppsAndNeverMakesARequestTooLarge(t *testing.T) {
	t.Parallel()
	s := step("x")
	s.Input.Type, s.Input.Data = "mqtt.message", []byte(`{"topic":"t","json":1.10,"retained":false}`)
	plain := appendFrame(nil, s, false)
	if bytes.Contains(plain, []byte("payload")) {
		t.Errorf("a raw agent gets %s", plain)
	}

	s.State = bytes.Repeat([]byte("1"), maxFrame-len(plain))
	if frame, err := newFrame(nil, s, true); err != nil || bytes.Contains(frame, []byte("payload")) {
		t.Errorf("got %d bytes and the error %v, want a request without the payload", len(frame), err)
	}
}
