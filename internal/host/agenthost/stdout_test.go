package agenthost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/host/subprocess"
	"postrider/internal/test/testkit"
)

// awaitOutput returns the result and the log of step "t/r/b/1/x", whose agent writes each part of its output a second after
// the previous one and then stays silent. The step timeout is a minute.
func awaitOutput(t *testing.T, output ...string) (got result, took time.Duration, log *testkit.Log) {
	log = new(testkit.Log)
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		pending := &call{id: "t/r/b/1/x", result: make(chan result, 1), heartbeat: make(chan struct{}, 1), notJSON: make(chan string, 1)}
		p := &process{child: new(subprocess.Process), call: pending, log: log.Logger()}
		var running sync.WaitGroup
		defer running.Wait()
		defer w.Close()
		running.Go(func() { p.readStdout(r) })
		running.Go(func() {
			for _, part := range output {
				fmt.Fprint(w, part)
				<-time.After(time.Second)
			}
		})
		start := time.Now()
		got = p.await(t.Context(), pending, nil, time.Minute)
		took = time.Since(start)
	})
	return got, took, log
}

const doneReply = `{"id":"t/r/b/1/x","next":"done"}`

func TestPlainTextOnStdoutIsLogged(t *testing.T) {
	t.Parallel()
	for output, lines := range map[string]int{
		"Loading the model\n":                        1,
		"\n\r\n \t\n\ufeff\n":                        0,
		"[DEBUG] got {\"id\": \"t/r/b/1/x\"}\r\n":    1,
		"42\nnull\n\"text\"\n[1, 2]\n{}\n":           5,
		"{'id': 't/r/b/1/x', 'state': None}\n":       1, // Python's print
		"{\n  id: 't/r/b/1/x',\n  { n: 1 }\n}\n":     4, // Node's console.log
		"{ID:t/r/b/1/x Step:1}\n":                    1, // Go's %+v
		"caf\xe9 \x00\x1b[31mred\n":                  1,
		"\ufeff":                                     0,
		" \t":                                        0,
		strings.Repeat("x", 2*maxLogLine) + "\n":     1,
		"would reply " + `{"id":"t/r/b/1/x"}` + "\n": 1,
	} {
		got, _, log := awaitOutput(t, output, doneReply+"\r\n")
		if got.err != nil || got.fault != nil || got.effects.Next != agent.Done {
			t.Errorf("%.80q: %+v", output, got)
		}
		if n := log.Count(`msg="agent stdout"`); n != lines || len(log.String()) > maxLogLine+1000 {
			t.Errorf("%.80q: logged %d lines, want %d:\n%s", output, n, lines, log)
		}
	}
}

func TestPlainTextIsRateLimited(t *testing.T) {
	t.Parallel()
	_, _, log := awaitOutput(t, strings.Repeat("debug\n", 3*subprocess.MaxLogRate), doneReply+"\n", "")
	if log.Count(`msg="agent stdout"`) != subprocess.MaxLogRate || log.Count(fmt.Sprintf("lines=%d", 2*subprocess.MaxLogRate)) != 1 {
		t.Errorf("log:\n%s", log)
	}
}

func TestBrokenJSONIsAProtocolError(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		`{"id":"t/r/b/1/x","state":`:                "not JSON",
		` { "id": "t/r/b/1/x", "state": NaN}`:       "not JSON",
		doneReply + "done":                          "not JSON",
		"{\"id\":\"t/r/b/1/x\",\"state\":\"\xe9\"}": "not UTF-8",
		`{not json`:                  "not JSON",
		`{{"id":"t/r/b/1/x"}}`:       "not JSON",
		`{"state":1}`:                "id: missing",
		`{"level":30,"msg":"hello"}`: "write other JSON to stderr",
	} {
		got, took, _ := awaitOutput(t, line+"\n")
		if !errors.Is(got.fault, errProtocol) || took != 0 {
			t.Errorf("%q: %+v after %v", line, got, took)
		}
		checkError(t, got.fault, want, quote([]byte(line)))
	}
}

// Plain text does not restart the timeout, and the error points to the line that was probably meant as the reply.
func TestTimeoutSuggestsARemedy(t *testing.T) {
	t.Parallel()
	const flush, oneLine = "flush stdout", "a reply must be JSON on a line of its own"
	for _, c := range []struct{ output, want []string }{
		{nil, []string{flush}},
		{[]string{doneReply}, []string{flush, "newline"}},
		{[]string{"one\n", "two\n"}, []string{flush, `plain text "two"`}},
		{[]string{"working...", doneReply + "\n", "idle\n"}, []string{oneLine, `plain text "working...{\"id\"`}},
		{[]string{"{'id': 't/r/b/1/x', 'tenant': 't', 'state': None}\n"}, []string{oneLine, `plain text "{'id'`}},
		{[]string{"{\n", `  "id": "t/r/b/1/x"` + "\n", "}\n"}, []string{oneLine, `plain text "  \"id\"`}},
	} {
		got, took, _ := awaitOutput(t, c.output...)
		if took != time.Minute {
			t.Errorf("%q: timed out after %v", c.output, took)
		}
		checkError(t, got.fault, append(c.want, "no reply or heartbeat for 1m0s")...)
	}
}

func TestReplyInAnotherNotationFailsWithoutTheTimeout(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"{'id': 't/r/b/1/x'}", "{'id': 't/r/b/1/x', 'state': None}", "{ id: 't/r/b/1/x', next: 'done' }"} {
		got, took, _ := awaitOutput(t, line+"\n")
		if !errors.Is(got.fault, errProtocol) || took != notJSONGrace {
			t.Errorf("%q: %+v after %v", line, got, took)
		}
		checkError(t, got.fault, "is not JSON", "json.dumps")
		heartbeat := `{"id":"t/r/b/1/x","heartbeat":true}` + "\n"
		if got, _, _ := awaitOutput(t, line+"\n", heartbeat, "", "", "", doneReply+"\n"); got.fault != nil {
			t.Errorf("%q, then a heartbeat: %v", line, got.fault)
		}
	}
}

func TestReplyAfterTextOnTheSameLineIsReportedAtOnce(t *testing.T) {
	t.Parallel()
	const warning = "a reply after plain text on the same line is ignored"
	if _, _, log := awaitOutput(t, "..."+doneReply+"\n", "..."+doneReply+"\n"); log.Count(warning) != 1 {
		t.Errorf("want one warning:\n%s", log)
	}
	if _, _, log := awaitOutput(t, `got {"id":"t/r/b/1/x","tenant":"t"}`+"\n"); log.Count(warning) != 0 {
		t.Errorf("want no warning for a printed request:\n%s", log)
	}
}

// The deadline of a dry run expires before the step timeout.
func TestExpiredDeadlineSuggestsFlushing(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	got := (&process{child: new(subprocess.Process)}).await(ctx, &call{}, nil, time.Hour)
	checkError(t, got.fault, "flush stdout")
}

func TestDebugOutputKeepsTheProcess(t *testing.T) {
	t.Parallel()
	for _, command := range []string{odd("garbage"), odd("banner"), odd("then", "echo debug; echo")} {
		h := newHost(t, strings.Replace(command, "exec ", "echo starting; exec ", 1), ExecOptions{})
		if first, second := h.pid("x"), h.pid("y"); first != second {
			t.Errorf("%s: the process was replaced", command)
		}
	}
}

func TestExitQuotesTheExceptionAndNotItsStackTrace(t *testing.T) {
	t.Parallel()
	h := newHost(t, `read -r line; printf 'TypeError: no\n    at step (agent.js:1:1) {\n  code: 1\n}\n\nNode.js v20.0.0\n' >&2; exit 1`, ExecOptions{})
	h.fails("x", `last stderr line "TypeError: no"`)
}

func TestExitAfterPlainTextQuotesIt(t *testing.T) {
	t.Parallel()
	h := newHost(t, `read -r line; printf 'no API key'`, ExecOptions{})
	h.fails("x", "exited before replying", `plain text "no API key"`)
	h.waitLog(`text="no API key"`, 1)
}
