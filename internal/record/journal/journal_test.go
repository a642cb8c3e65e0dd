package journal

import (
	"fmt"
	"strings"
	"testing"
)

// journalOf builds a journal from the fields of its entries. Entry n has the step n and the tag "sn".
func journalOf(entries ...string) []byte {
	for i, fields := range entries {
		entries[i] = fmt.Sprintf(`{"step":%d,"tag":"s%[1]d","now":"2030-01-01T00:00:00Z",%s}`, i+1, fields)
	}
	return []byte(`{"postrider_journal":1,"journal":[` + strings.Join(entries, ",") + `]}`)
}

func describe(operations []*Operation) string {
	var lines []string
	for _, op := range operations {
		line := op.Kind + " " + op.Name + ": " + op.Status
		if op.Undo {
			line = "undo " + line
		}
		if op.Result != nil {
			line += " " + string(op.Result.Data) + op.Result.Error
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
		waiting []string
		ended   bool
		want    string
	}{{
		name: "names with spaces, and without a function's name",
		entries: []string{start(`"publish Living Room/set` + sum + `","send a@hq go on` + sum + `","run","run` + sum +
			`","ask a is it` + sum + ` timeout","receive my timeout timeout"`)},
		want: "start : ok; publish Living Room/set: ok; send a@hq go on: ok; run : waiting; run : waiting; " +
			"ask a is it: waiting; receive my timeout: waiting",
	}, {
		name: "cleanup outlasts a stop, and is no undo",
		entries: []string{
			start(`"receive a","sleep"`),
			`"kind":"cancel","ops":["keep s1.0","cleanup 0","call bill` + sum + `","cleanup","sleep"]`,
		},
		want: "start : ok; receive a: waiting; sleep : abandoned; cancel : cancelled; call bill: waiting; sleep : waiting",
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
		name: "a receive that has lost a race no longer waits",
		entries: []string{
			start(`"receive a","receive b","receive c","sleep"`), `"kind":"input","type":"a","ops":["take 2","receive b"]`,
		},
		waiting: []string{"sleep", "receive b"},
		want:    "start : ok; receive a: ok; receive b: abandoned; receive c: abandoned; sleep : waiting; receive b: waiting",
	}, {
		name: "asyncio cancels operations, and fires timers during a run",
		entries: []string{
			start(`"call a","call b","withdraw s1.1","ask c d","sleep","sleep","sleep","run f"`),
			`"kind":"result","op":"s1.7","status":"ok","data":1,"ops":["expire s1.4","withdraw s1.0","withdraw s1.3"]`,
		},
		timers:  []string{"s1.5"},
		waiting: []string{"call a", "sleep"},
		want: "start : ok; call a: waiting; call b: abandoned; ask c d: abandoned; sleep : ok; sleep : waiting; " +
			"sleep : abandoned; run f: ok 1",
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
		name: "a select takes any of its types",
		entries: []string{
			start(`"receive c","select [\"a\",\"b\"] timeout"`), `"kind":"input","type":"b","data":1,"ops":["take 2"]`,
		},
		want: `start : ok; receive c: waiting; select ["a","b"]: ok 1`,
	}, {
		name: "an ask waits for its cancelled child, also after another cancellation",
		entries: []string{
			start(`"ask a start` + sum + `","ask b start` + sum + `","ask c start` + sum + `"`),
			`"kind":"cancel","ops":["cancel s1.0","cancel s1.1","cancel none","unsent publish valve"]`, `"kind":"cancel"`,
			`"kind":"result","op":"s1.1","status":"unconfirmed"`,
		},
		want: "start : ok; ask a start: waiting; ask b start: unconfirmed; ask c start: abandoned; cancel : cancelled; " +
			"publish valve: not_sent; cancel : cancelled",
	}, {
		name: "an interruption ends waits, but does not start the compensation",
		entries: []string{
			start(`"receive x","call a` + sum + `"`), `"kind":"doomed","ops":["interrupt"]`,
			`"kind":"result","op":"s1.1","status":"cancelled","ops":["call notify` + sum + `"]`,
		},
		want: "start : ok; receive x: abandoned; call a: cancelled; call notify: waiting",
	}, {
		name:    "the decisions of a race are no operations",
		entries: []string{start(`"receive x"`), `"kind":"input","type":"x","data":1,"ops":["pass","take 2","race"]`},
		want:    "start : ok; receive x: ok 1",
	}, {
		name: "an abort starts the compensation",
		entries: []string{
			start(`"receive x"`), `"kind":"abort","cause":"bug","error":"no","ops":["call refund` + sum + `"]`,
		},
		want: "start : ok; receive x: abandoned; abort bug: failed no; undo call refund: waiting",
	}, {
		name: "an abort lists the open operations of dropped entries, and a deadline ends the wait for children",
		entries: []string{
			`"kind":"abort","ops":["cancel x.1"],"open":[{"id":"x.0","kind":"call","name":"pay"},` +
				`{"id":"x.1","kind":"ask","name":"a start"},{"id":"x.2","kind":"sleep","compensation":true}]`,
			`"kind":"timer","op":"children"`,
		},
		want: "abort : failed; call pay: waiting; ask a start: unconfirmed; undo sleep : abandoned",
	}, {
		name:    "a run that was ended by force waits for nothing",
		entries: []string{start(`"call a` + sum + `","receive x"`)},
		ended:   true,
		want:    "start : ok; call a: abandoned; receive x: abandoned",
	}} {
		j, _ := Parse(journalOf(c.entries...))
		j.Waiting = c.waiting
		if got := describe(j.Operations(c.timers, c.ended)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// Replay must not repeat the steps of any journal, whereas only a known version can be shown.
func TestWhichStatesAreJournals(t *testing.T) {
	long := strings.Repeat("x", 100)
	for state, want := range map[string]struct{ is, known bool }{
		`{"postrider_journal":1,"journal":[]}`:                      {true, true},
		` { "waiting": ["` + long + `"], "postrider_journal": 1}`:   {true, true},
		`{"postrider_journal":3,"journal":[]}`:                      {true, true},
		`{"postrider_journal":4,"inherited":1,"waiting":["sleep"]}`: {true, true},
		`{"postrider_journal":5,"waiting":["sleep"]}`:               {true, false},
		`{"postrider_journal":1,"waiting":3}`:                       {true, false},
		`{"copy":{"postrider_journal":1}}`:                          {},
		`{"name":"postrider_journal"}`:                              {},
		`{"Postrider_Journal":1}`:                                   {},
		`["postrider_journal"]`:                                     {},
		``:                                                          {},
	} {
		_, parsed := Parse([]byte(state))
		_, summarized := Summarize([]byte(state))
		if is := Is([]byte(state)); is != want.is || parsed != want.known || summarized != want.known {
			t.Errorf("%s: Is %t, Parse %t, Summarize %t; want %+v", state, is, parsed, summarized, want)
		}
	}
}

func TestNullResultEndsAWorkflow(t *testing.T) {
	for outcome, want := range map[string]bool{`{"result":null}`: true, `{"error":"no"}`: true, `null`: false} {
		if s, _ := Summarize([]byte(`{"postrider_journal":1,"outcome":` + outcome + `}`)); s.Ended() != want {
			t.Errorf("the outcome %s: ended is %t", outcome, !want)
		}
	}
}

func TestUsageOutlivesTheEntries(t *testing.T) {
	const state = `{"postrider_journal":4,"outcome":{"result":1},"usage":{"turns":1,"input_tokens":2,"output_tokens":3},` +
		`"journal":[{"step":1,"kind":"start","trace":"00-1-2-01"}]}`
	if s, _ := Summarize(OutcomeOnly([]byte(state))); s.Usage == nil || *s.Usage != (Usage{1, 2, 3}) {
		t.Errorf("the reduced state has the usage %v", s.Usage)
	}
}

// Any agent can write a state that claims to be a journal.
func FuzzJournal(f *testing.F) {
	f.Add(journalOf(`"kind":"start","ops":["receive x","receive x","take 9","<b> <i>",""]`,
		`"kind":"input","type":"x","ops":["take 2","take 2","take 2","fail"]`, `"kind":"timer","op":"s1.0"`,
		`"kind":"result","op":"s1.3","status":"<b>","error":"<i>"`, `"kind":"result","op":"none"`))
	f.Fuzz(func(t *testing.T, state []byte) {
		j, ok := Parse(state)
		if !ok {
			return
		}

		for _, op := range j.Operations([]string{"s1.0", "s1.1"}, true) {
			if op.Started == nil || op.Status == Waiting && op.Result == nil {
				t.Errorf("an operation of an ended run is %+v", op)
			}
		}
	})
}
