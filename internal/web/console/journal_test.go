package console

import (
	"context"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
)

// journalOf builds a journal from the fields of its entries. Entry n has the step n and the tag "sn".
func journalOf(entries ...string) []byte {
	for i, fields := range entries {
		entries[i] = fmt.Sprintf(`{"step":%d,"tag":"s%[1]d","now":"2030-01-01T00:00:00Z",%s}`, i+1, fields)
	}
	return []byte(`{"postrider_journal":1,"journal":[` + strings.Join(entries, ",") + `]}`)
}

func describe(operations []*operation) string {
	var lines []string
	for _, op := range operations {
		line := when(op.undo, "undo ") + op.kind + " " + op.name + ": " + op.status
		if op.result != nil {
			line += " " + string(op.result.Data) + op.result.Error
		}
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return strings.Join(lines, "; ")
}

// The scenarios in internal/test/sdktest check the same code with the journals of both SDKs.
func TestOperationsOfAJournal(t *testing.T) {
	const sum = " 0123456789ab"
	start := func(ops string) string { return `"kind":"start","ops":[` + ops + `]` }
	for _, c := range []struct {
		name    string
		entries []string
		timers  []string
		ended   bool
		want    string
	}{{
		name: "names with spaces, and without a function's name",
		entries: []string{start(`"publish Living Room/set` + sum + `","send a@hq go on` + sum + `","run","run` + sum +
			`","ask a is it` + sum + ` timeout","receive my timeout timeout"`)},
		want: "start : ok; publish Living Room/set: ok; send a@hq go on: ok; run : waiting; run : waiting; " +
			"ask a is it: waiting; receive my timeout: waiting",
	}, {
		name: "results and timers",
		entries: []string{
			start(`"call a` + sum + `","call b` + sum + `","call c` + sum + `","sleep","receive x timeout"`),
			`"kind":"result","op":"s1.1","status":"error","error":"no"`,
			`"kind":"result","op":"s1.0","status":"ok","data":9007199254740993`,
			`"kind":"result","op":"s1.2","status":"expired"`,
			`"kind":"timer","op":"s1.3"`, `"kind":"timer","op":"s1.4"`,
		},
		want: "start : ok; call a: ok 9007199254740993; call b: error no; call c: timed_out; sleep : ok; receive x: timed_out",
	}, {
		name: "a new receive takes an earlier input that an older one has not matched",
		entries: []string{
			start(`"receive x","sleep"`), `"kind":"input","type":"x","data":1`, `"kind":"input","type":"x","data":2`,
			`"kind":"timer","op":"s1.1","ops":["receive x","skip 2","take 3"]`,
		},
		want: "start : ok; receive x: waiting; sleep : ok; receive x: ok 2",
	}, {
		name: "a pending timer shows which receive has matched",
		entries: []string{
			start(`"receive x timeout","receive x timeout"`), `"kind":"input","type":"x","data":1,"ops":["take 2"]`,
		},
		timers: []string{"s1.0"},
		want:   "start : ok; receive x: waiting; receive x: ok 1",
	}, {
		name: "in any order of the timers",
		entries: []string{
			start(`"receive x timeout","receive x timeout","receive x timeout"`),
			`"kind":"input","type":"x","data":1,"ops":["take 2"]`,
		},
		timers: []string{"s1.1", "s1.0"},
		want:   "start : ok; receive x: waiting; receive x: waiting; receive x: ok 1",
	}, {
		name: "and after a later receive has started",
		entries: []string{
			start(`"receive x timeout","receive x timeout"`),
			`"kind":"input","type":"x","data":1,"ops":["take 2","receive x timeout"]`,
			`"kind":"input","type":"x","data":2,"ops":["take 3"]`,
		},
		timers: []string{"s1.0"},
		want:   "start : ok; receive x: waiting; receive x: ok 1; receive x: ok 2",
	}, {
		name: "so does a timer that has fired",
		entries: []string{
			start(`"receive x timeout","receive x"`), `"kind":"input","type":"x","data":1,"ops":["take 2"]`,
			`"kind":"timer","op":"s1.0"`,
		},
		want: "start : ok; receive x: timed_out; receive x: ok 1",
	}, {
		name:    "a cancellation ends waits, but no calls",
		entries: []string{start(`"call a` + sum + `","receive x"`), `"kind":"cancel","reason":"late"`},
		want:    "start : ok; call a: waiting; receive x: abandoned; cancel late: cancelled",
	}, {
		name: "a cancellation does not end the backoff of a compensation",
		entries: []string{
			start(`"sleep","fail","call refund` + sum + `"`),
			`"kind":"result","op":"s1.2","status":"error","error":"no","ops":["sleep"]`, `"kind":"cancel","reason":""`,
		},
		want: "start : ok; sleep : abandoned; undo call refund: error no; undo sleep : waiting; cancel : cancelled",
	}, {
		name:    "a run that was ended by force waits for nothing",
		entries: []string{start(`"call a` + sum + `","receive x"`)},
		ended:   true,
		want:    "start : ok; call a: abandoned; receive x: abandoned",
	}} {
		if got := describe(parseJournal(journalOf(c.entries...)).operations(c.timers, c.ended)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// A page reads the journal before the timers, and a step in between can consume or cancel one.
func TestTimerThatANewerStepHasEndedIsNotReportedAsDropped(t *testing.T) {
	t.Parallel()
	n, err := bench.Open(t.Context(), filepath.Join(t.TempDir(), "node.db"), sqlite.Options{})
	benchtest.Must(t, err)
	t.Cleanup(func() { benchtest.Must(t, n.Store.Close()) })
	benchtest.StepRate(t, n, agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
		events := []agent.Event{{Type: "counted", Data: []byte("1")}} // StepRate counts the steps that have one
		return agent.Effects{State: journalOf(`"kind":"start","ops":["sleep"]`), Events: events}, nil
	}), 1, 2)

	var tenant string
	benchtest.Must(t, n.Store.Get(t.Context(), "SELECT tenant FROM run", nil, &tenant))
	d, err := query.Show(t.Context(), n.Store, tenant, "run-0")
	benchtest.Must(t, err)
	o := openOptions()
	o.Node = &Node{Name: "n1", Store: n.Store}

	for step, want := range map[int64]bool{1: false, 2: true} {
		d.Step = step
		w, err := New(o).readWorkflow(t.Context(), httptest.NewRequest("GET", "/", nil), &d)
		benchtest.Must(t, err)
		if page := rendered(w.summary()); strings.Contains(page, "timer was dropped") != want {
			t.Errorf("the journal of step %d is shown as %s", step, page)
		}
	}
}

// Any agent can write a state that claims to be a journal.
func FuzzJournal(f *testing.F) {
	f.Add(journalOf(`"kind":"start","ops":["receive x","receive x","take 9","<b> <i>",""]`,
		`"kind":"input","type":"x","ops":["take 2","take 2","take 2","fail"]`, `"kind":"timer","op":"s1.0"`,
		`"kind":"result","op":"s1.3","status":"<b>","error":"<i>"`, `"kind":"result","op":"none"`))
	f.Fuzz(func(t *testing.T, state []byte) {
		j := parseJournal(state)
		if j == nil {
			return
		}

		for _, op := range j.operations([]string{"s1.0", "s1.1"}, true) {
			if op.started == nil || op.status == opWaiting && op.result == nil {
				t.Errorf("an operation of an ended run is %+v", op)
			}
		}
	})
}
