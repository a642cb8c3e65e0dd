package executor

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/replay"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// approvalFirst has one tool, whose calls stay unfinished until a test decides them.
type approvalFirst struct{}

func (approvalFirst) Lookup(tool string) (exists, needsApproval bool) { return tool == "pay", true }
func (approvalFirst) Wake()                                           {}

// newReplayNode returns a node whose agent a is f, and whose agent b is on node n2. Its clock can be advanced.
func newReplayNode(t *testing.T, f agent.Func) (*node, *testkit.Clock) {
	t.Helper()
	o := routed("b=n2")
	o.Calls = approvalFirst{}
	clock := &testkit.Clock{}
	n := emptyDatabase.clone(t)
	n.clocks = clock.Clocks()
	n.open(t, singleAgent(f), o)
	return n, clock
}

// play sends each of the scripts to run r, and takes the steps.
func (n *node) play(scripts ...string) {
	n.T.Helper()
	for _, script := range scripts {
		n.Send("a", "r", "", script)
		n.settle()
	}
}

// replay replays a run, or all unfinished ones, with f as the new code.
func (n *node) replay(run string, f agent.Func) *replay.Report {
	n.T.Helper()
	report, err := Replay(context.Background(), n.store,
		replay.Options{Tenant: "d", Run: run, Code: map[string]replay.Code{"a": {Agent: f}}})
	if err != nil {
		n.T.Fatalf("replay %s: %v", run, err)
	}
	return report
}

func differences(r *replay.Report) (list []string) {
	for _, d := range r.Differences {
		text := fmt.Sprintf("step %d: %s %s%s", d.Places[0].Step, d.Kind, d.Path, d.Error)
		if d.Kind == replay.Changed {
			text += fmt.Sprintf(" %s to %s", d.Recorded, d.Replayed)
		}
		list = append(list, text)
	}
	return list
}

func gaps(r *replay.Report) (list []string) {
	for _, g := range r.Gaps {
		list = append(list, fmt.Sprint(g.Reason, " ", g.Steps))
	}
	return list
}

// edited returns the scripted agent with a text replaced in its scripts.
func edited(old, replacement string) agent.Func {
	return func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input != nil {
			s.Input.Data = []byte(strings.ReplaceAll(string(s.Input.Data), old, replacement))
		}
		return scripted(ctx, s)
	}
}

// digesting is the scripted agent with a digest of the whole request as its state. Some steps need a second attempt.
func digesting(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Attempt == 1 && s.Number%7 == 0 {
		return agent.Effects{}, errors.New("not yet")
	}

	e, err := scripted(ctx, s)
	if s.Cancelled {
		e, err = agent.Effects{Cancel: []string{"t0"}, CancelCalls: []string{"c0", "c1"}, Pause: "cancelled"}, nil
	} else if s.Input != nil && s.Input.Type == agent.TypeCallResult {
		e, err = agent.Effects{Events: []agent.Event{{Type: "result", Data: s.Input.Data}}}, nil
	}

	s.Deadline, s.Replay = time.Time{}, ""
	request, marshalErr := json.Marshal(s)
	if s.Number%5 != 0 { // the others leave the state unchanged
		e.State = fmt.Appendf(nil, `{"request": "%x", "padding": "%0999d"}`, sha256.Sum256(request), 0)
	} else {
		e.State = nil
	}
	return e, errors.Join(err, marshalErr)
}

// randomScript returns effects that often reuse the IDs of other steps.
func randomScript(random *rand.Rand) string {
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	command := func() string {
		return `{"type": "t", "data": ` + pick(`{}`, `{"events": [{"type": "got"}]}`) +
			pick(``, ``, `, "run": "r0"`, `, "run": "r1"`, `, "agent": "a@n1"`,
				`, "agent": "b", "run": "x"`, `, "agent": "c@n3", "run": "x"`) +
			pick(``, `, "id": "t0"`, `, "id": "t1"`) +
			pick(``, ``, `, "in": "1m"`, `, "in": "30h"`, `, "at": "2100-01-01T00:00:00+01:00"`) +
			pick(``, ``, `, "expires_in": "1h"`, `, "reply_to": "t1"`) + `}`
	}

	fields := []string{`"cancellable": true`}
	for _, field := range []string{
		`"events": [{"type": "e", "subject": "s", "data": 1e400}, {"type": "f"}]`,
		`"messages": [{"topic": "x", "text": "", "retain": true}, {"topic": "y", "base64": "/w==", "expires_in": "1m"}]`,
		`"commands": [` + command() + `, ` + command() + `]`,
		`"cancel": [` + pick(`"t0"`, `"t1"`, `"t0", "t1"`) + `]`,
		`"calls": [` + pick(`{"tool": "unknown"}`, `{"id": "c0", "tool": "pay", "args": [1]}`,
			`{"id": "c1", "tool": "pay", "parallel": true, "expires_in": "1h"}`) + `]`,
		`"cancel_calls": [` + pick(`"c0"`, `"c1"`) + `]`,
		pick(`"next": "wait"`, `"next": "continue"`, `"pause": "look"`),
	} {
		if random.IntN(2) == 0 {
			fields = append(fields, field)
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// operate applies a random action to a run. The run's status makes many of them fail, which changes nothing.
func (n *node) operate(random *rand.Rand, clock *testkit.Clock, run string, retention bool) {
	ctx := context.Background()
	switch random.IntN(24) {
	case 0, 1:
		var head int64
		fmt.Sscan(n.Value("SELECT head_step FROM branch WHERE id = (SELECT live FROM run WHERE name = ?)", run), &head)
		to := admin.Rewinding{Tenant: "d", Run: run, To: max(0, head-random.Int64N(4)), AllInputs: random.IntN(2) == 0}
		_, _ = to.Do(ctx, n.store)
	case 2:
		_, _ = admin.Cancel(ctx, n.store, "d", run, "stop")
	case 3:
		_, _ = admin.ForceCancel(ctx, n.store, "d", run, "stop")
		_, _ = admin.Reopen(ctx, n.store, "d", run, "")
	case 4:
		_, _ = admin.Pause(ctx, n.store, "d", run, "")
	case 5, 6: // every other restore moves the steps with unshipped records to new branches
		n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
			return RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, MaybeRolledBack: random.IntN(2) == 0})
		})
	case 7, 8:
		call := n.Value("SELECT ulid FROM call WHERE finished = 0 ORDER BY id")
		_, _ = admin.RejectCall(ctx, n.store, call, "")
		_, _ = admin.RetryCall(ctx, n.store, call, "")
	case 9, 10:
		n.AckPending(1+random.IntN(30), nil)
	case 11, 12:
		clock.Advance([]time.Duration{time.Minute, day}[random.IntN(2)])
		if retention {
			n.runRetention()
		}
	default:
		_, _ = admin.Resume(ctx, n.store, "d", run, "")
		_, _ = n.TrySend("a", run, "", randomScript(random))
	}
	n.settle()
}

func TestReplayOfUnchangedCodeHasNoDifferences(t *testing.T) {
	t.Parallel()
	seeds := []uint64{0, 35, 56, 106} // apart from 0, each has a rare combination with retention
	for seed := range uint64(testsize.Full(0, 8)) {
		seeds = append(seeds, seed+1)
	}

	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n, clock := newReplayNode(t, digesting)
			retention := seed%3 != 0
			n.o.KeepShipped, n.o.DedupWindow, n.o.KeepSteps = day, day, int64(seed%3/2*12)
			n.play(randomScript(random))

			var steps int64
			for i := range 150 {
				n.operate(random, clock, []string{"r", "r", "r0", "r1"}[random.IntN(4)], retention)
				if i%50 != 49 {
					continue
				}

				before := dump(t, n.store, false)
				report := n.replay("", digesting)
				if steps += report.Steps; len(report.Differences) > 0 {
					t.Fatalf("after %d actions, in %v: %q", i+1, report.DifferingRuns, differences(report))
				}
				neverStored := []replay.Reason{replay.NoCommand, replay.NoCancel, replay.NoExpiry}
				for _, g := range report.Gaps {
					if !retention && !slices.Contains(neverStored, g.Reason) {
						t.Errorf("without retention, there is the gap %+v", g)
					}
				}
				mustEqual(t, "after the replay", dump(t, n.store, false), before)
			}
			if steps < 20 {
				t.Errorf("only %d steps were replayed", steps)
			}
		})
	}
}

func TestReplayShowsEachDifference(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, scripted)
	n.play(
		`{"state": {"n": 9007199254740993}, "cancellable": true, "events": [{"type": "e", "data": {"x": 1}}],
			"messages": [{"topic": "lamp", "data": {"on": true}, "retain": true}]}`,
		`{"state": 2, "commands": [{"type": "off", "id": "t0", "in": "1h"}, {"type": "off", "id": "t1", "in": "2h"},
			{"agent": "b", "run": "x", "type": "ask", "reply_to": "q"}, {"run": "other", "type": "note", "data": {}}]}`,
		`{"state": 3, "calls": [{"id": "c0", "tool": "pay", "args": {"cents": 5}}, {"id": "c1", "tool": "pay"}]}`,
		`{"state": 4, "cancel": ["t0"], "cancel_calls": ["c0"], "pause": "look"}`,
	)
	if r := n.replay("r", scripted); len(r.Differences) > 0 || !r.Complete || r.Steps != 4 {
		t.Fatalf("unchanged code: %d steps, differences %q, gaps %q", r.Steps, differences(r), gaps(r))
	}

	for _, tt := range []struct {
		old, replacement string
		want             []string
	}{
		{`993`, `992`, []string{"step 1: changed state.n 9007199254740993 to 9007199254740992"}},
		{`{"x": 1}`, `{ "x": 1.0 }`, nil},
		{`{"x": 1}`, `{"y": 1}`, []string{"step 1: removed events[0].data.x", "step 1: added events[0].data.y"}},
		{`"on": true`, `"on": false`, []string{"step 1: changed messages[0].data.on true to false"}},
		{`"retain": true`, `"expires_in": "1s"`, []string{"step 1: removed messages[0].retain", "step 1: added messages[0].expires"}},
		{`"cancellable": true`, `"next": "wait"`, []string{"step 0: changed cancellable true to false"}},
		{`"1h"`, `"90m"`, []string{`step 2: changed commands[0].in "1h0m0s" to "1h30m0s"`}},
		{`"q"`, `"p"`, []string{`step 2: changed commands[2].reply_to "q" to "p"`}},
		{`"b"`, `"b@n3"`, []string{`step 2: changed commands[2].agent "b@n2" to "b@n3"`}},
		{`"commands": [`, `"commands": [{"type": "new"}, `, []string{"step 2: added commands[0]"}},
		{`"commands": [`, `"commands": [{"type": "new", "id": "n", "run": "other"}, `, []string{"step 2: added commands[0]"}},
		{`{"type": "off", "id": "t1", "in": "2h"},`, ``, []string{"step 2: removed commands[3]"}},
		{`"cents": 5`, `"cents": 6`, []string{"step 3: changed calls[0].args.cents 5 to 6"}},
		{`, {"id": "c1", "tool": "pay"}`, ``, []string{"step 3: removed calls[1]"}},
		{`["t0"]`, `["t1", "never set"]`, []string{"step 4: removed cancel", "step 4: added cancel"}},
		{`["c0"]`, `["c1"]`, []string{"step 4: removed cancel_calls", "step 4: added cancel_calls"}},
		{`"pause": "look"`, `"next": "fail"`, []string{`step 4: changed next "wait" to "fail"`, "step 4: removed pause"}},
		{`"type": "e"`, `"type": "postrider.e"`, []string{`step 1: error invalid effects: events[0].type: "postrider.e" ` +
			`starts with postrider., which is reserved for the runtime`}},
	} {
		if got := differences(n.replay("r", edited(tt.old, tt.replacement))); !slices.Equal(got, tt.want) {
			t.Errorf("with %s in place of %s:\n got %q\nwant %q", tt.replacement, tt.old, got, tt.want)
		}
	}
}

func TestReplayNoticesTheOrderOfCommands(t *testing.T) {
	t.Parallel()
	const on, off = `{"type": "on", "run": "x", "data": {}}`, `{"type": "off", "run": "x", "data": {}}`
	n, _ := newReplayNode(t, scripted)
	n.play(`{"commands": [` + on + `, ` + off + `]}`)
	r := n.replay("r", edited(on+", "+off, off+", "+on))
	if len(r.Differences) != 1 || r.Differences[0].Path != "commands" {
		t.Errorf("differences: %q", differences(r))
	}
}

func TestReplayStartsEachStepFromItsRecordedState(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, adder)
	n.play("1", "2", "3", "4")
	r := n.replay("r", func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch s.Number {
		case 1:
			return agent.Effects{}, &agent.Error{Code: agent.Retryable, Message: "KeyError", Detail: "line 7"}
		case 2:
			s.State = []byte("40")
		}
		return adder(ctx, s)
	})
	n.Want("differences", differences(r), []string{"step 1: error KeyError", "step 2: changed state 2 to 41"})
	if r.Differences[0].Detail != "line 7" || r.Differences[1].Steps != 1 {
		t.Errorf("the error has the detail %q, and %d states differ", r.Differences[0].Detail, r.Differences[1].Steps)
	}
}

func TestReplaySaysWhatRetentionHasDeleted(t *testing.T) {
	t.Parallel()
	n, clock := newReplayNode(t, adder)
	n.o.KeepShipped = day
	n.play("1", "2", "3")
	n.AckPending(100, nil)
	n.runRetention()
	clock.Advance(day)
	n.play("4", "5")
	n.runRetention()

	silent := func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		e, err := adder(ctx, s)
		return agent.Effects{State: e.State}, err
	}
	r := n.replay("r", silent)
	n.Want("differences", differences(r), []string{"step 4: removed events[0]"})
	n.Want("gaps", gaps(r), []string{"records 3"})

	n.o.KeepSteps = 3
	n.runRetention()
	r = n.replay("r", adder)
	n.Want("gaps", gaps(r), []string{"pruned 3"})
	if r.Complete || r.Differing != 0 || r.Steps != 2 {
		t.Errorf("report: %+v", r)
	}
}

// The true now of such a step lies between its start and its commit.
func TestReplayOfStepsWithoutTheirTime(t *testing.T) {
	t.Parallel()
	timed := func(version int) agent.Func {
		return func(_ context.Context, s agent.Step) (agent.Effects, error) {
			const state = `{"at": %d, "seen": {"%[1]d": 1}, "id": %q, "cancelled": %v, "version": %d}`
			return agent.Effects{State: fmt.Appendf(nil, state, s.Now.UnixMicro(), s.ID(), s.Cancelled, version), Cancellable: true}, nil
		}
	}
	n, _ := newReplayNode(t, timed(1))
	n.play("1")
	_, err := admin.Cancel(t.Context(), n.store, "d", "r", "")
	n.settle()
	if _, forceErr := admin.ForceCancel(t.Context(), n.store, "d", "r", ""); err != nil || forceErr != nil {
		t.Fatal(err, forceErr)
	}
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		return RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, MaybeRolledBack: true})
	})
	n.Exec("UPDATE checkpoint SET now_delta_us = NULL, cancelled = NULL, request_branch = NULL")

	r := n.replay("r", timed(1))
	n.Want("differences", differences(r), nil)
	n.Want("gaps", gaps(r), []string{"no_now 2"})
	n.Want("differences", differences(n.replay("r", timed(2))), []string{"step 1: changed state.version 1 to 2"})
}

func TestReplayReadsOlderFormatsWithoutUpgrading(t *testing.T) {
	t.Parallel()
	for _, version := range []int{4, 8, 11} {
		path := filepath.Join(t.TempDir(), "node.db")
		db, err := sql.Open("sqlite", path+"?_synchronous=OFF")
		testkit.Must(t, err)
		for _, suffix := range []string{"", "-rows"} {
			text, readErr := os.ReadFile(fmt.Sprintf("../testdata/stored/schema/node-%d%s.sql", version, suffix))
			if _, err := db.Exec(string(text)); err != nil || readErr != nil {
				t.Fatal(err, readErr)
			}
		}
		_, err = db.Exec(fmt.Sprintf("PRAGMA application_id = %d; PRAGMA user_version = %d",
			sqlite.NodeSchema("", path).AppID, version))
		testkit.Must(t, errors.Join(err, db.Close()))

		store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema("", path), sqlite.Options{ReadOnly: true})
		testkit.Must(t, err)
		var name string
		err = store.Get(t.Context(), "SELECT r.agent FROM run r JOIN branch b ON b.id = r.live WHERE b.head_step > 0", nil, &name)
		r, replayErr := Replay(t.Context(), store, replay.Options{Code: map[string]replay.Code{name: {Agent: agent.Func(adder)}}})
		if err := errors.Join(err, replayErr, store.Close()); err != nil {
			t.Fatalf("format %d: %v", version, err)
		}
		if r.Steps == 0 || !slices.Contains(gaps(r), fmt.Sprint("no_now ", r.Steps)) {
			t.Errorf("format %d: %d steps were replayed, with the gaps %q", version, r.Steps, gaps(r))
		}
	}
}

func TestReplayOnlyChecksTheJournalOfAWorkflow(t *testing.T) {
	t.Parallel()
	const journal = `{"postrider_journal": 1, "entries": 2}`
	n, _ := newReplayNode(t, scripted)
	n.play(`{"state": {"postrider_journal": 1}}`, `{"state": `+journal+`}`)

	var requests []string
	var answer error
	workflow := func(_ context.Context, s agent.Step) (agent.Effects, error) {
		requests = append(requests, fmt.Sprintf("%s %s %v", s.Replay, s.State, s.Input))
		return agent.Effects{}, answer
	}
	if r := n.replay("r", workflow); !r.Complete || r.Journals != 1 || r.Differing != 0 {
		t.Errorf("report: %+v", r)
	}
	n.Want("requests", requests, []string{"check " + journal + " <nil>"})

	answer = &agent.Error{Code: agent.Pause, Message: "shop.py:7"}
	n.Want("differences", differences(n.replay("r", workflow)), []string{"step 0: journal shop.py:7"})
	if r := n.replay("r", adder); r.Differing != 1 {
		t.Errorf("an agent that is not a workflow passed the check: %+v", r)
	}
}

func TestReplayBesideARewind(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, adder)
	n.play("1", "2", "3")
	r := n.replay("r", func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if open := n.store.Reader().Stats().InUse; open > 0 {
			t.Errorf("%d reads are open while the agent runs", open)
		}
		n.Rewind("r", 0)
		return adder(ctx, s)
	})
	n.Want("differences", differences(r), nil)
	n.Want("gaps", gaps(r), []string{"rewound 2"})
}

func TestReplayGoesOnAfterADamagedStep(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, adder)
	n.play("1", "2", "3", "4", "5")
	n.Exec("UPDATE checkpoint SET state = x'78' WHERE step = 2")
	n.Exec("DELETE FROM inbox WHERE consumed_step = 5")
	r := n.replay("r", adder)
	n.Want("differences", differences(r), nil)
	n.Want("gaps", gaps(r), []string{"damaged 3"})
}

func TestReplayGivesUpOnCodeThatOnlyCrashes(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, adder)
	n.SendMany(30, 3)
	n.settle()
	r := n.replay("", func(context.Context, agent.Step) (agent.Effects, error) { panic("broken") })
	n.Want("gaps", gaps(r), []string{"gave_up 10"})
	if r.Differing != 2 || len(r.Differences) != 1 {
		t.Errorf("%d runs differ: %q", r.Differing, differences(r))
	}
}

func TestReplayStopsWithItsContext(t *testing.T) {
	t.Parallel()
	n, _ := newReplayNode(t, adder)
	n.play("1", "2")
	ctx, cancel := context.WithCancel(t.Context())
	stop := agent.Func(func(ctx context.Context, _ agent.Step) (agent.Effects, error) {
		cancel()
		return agent.Effects{}, ctx.Err()
	})
	r, err := Replay(ctx, n.store, replay.Options{Code: map[string]replay.Code{"a": {Agent: stop}}})
	if !errors.Is(err, context.Canceled) || r.Complete || r.Differing != 0 {
		t.Errorf("report %+v, error %v", r, err)
	}
}

func TestReplayRepeatsTheCodeOfTheLastError(t *testing.T) {
	t.Parallel()
	// The first attempt of a step has invalid effects, or an error with the same words.
	var refusal string
	f := func(_ context.Context, s agent.Step) (agent.Effects, error) {
		switch {
		case s.Attempt > 1:
			refusal = s.LastError
			return agent.Effects{State: fmt.Appendf(nil, "%q", s.LastErrorCode)}, nil
		case s.Run == "refused":
			return agent.Effects{Next: "nowhere"}, nil
		}
		return agent.Effects{}, errors.New(refusal)
	}
	n := newNode(t, singleAgent(f), noBackoff)
	for _, c := range [][2]string{{"refused", `"refused_reply"`}, {"similar", `"other"`}} {
		n.Send("a", c[0], "", "1")
		n.settle()
		if got := string(n.Show(c[0]).State); got != c[1] {
			t.Errorf("run %s got the code %s, want %s", c[0], got, c[1])
		}
		n.Want("differences of "+c[0], differences(n.replay(c[0], f)), nil)
	}

	n.Exec("UPDATE checkpoint SET last_error_code = NULL") // as before version 15
	n.Want("differences of an old step", differences(n.replay("refused", f)), nil)
}
