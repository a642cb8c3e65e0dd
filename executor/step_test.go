package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// returns creates an agent that returns the given effects in order, and empty effects after that.
func returns(list ...agent.Effects) agent.Func {
	return func(context.Context, agent.Step) (agent.Effects, error) {
		if len(list) == 0 {
			return agent.Effects{}, nil
		}
		e := list[0]
		list = list[1:]
		return e, nil
	}
}

func TestStepConsumesItsInputWhateverItReturns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		effects agent.Effects
		want    []string
	}{
		"nothing":  {agent.Effects{}, nil},
		"events":   {agent.Effects{Events: []agent.Event{{Type: "e1"}, {Type: "e2", Subject: "s"}}}, []string{"2 e1", "3 e2"}},
		"commands": {agent.Effects{Commands: []agent.Command{{Agent: "b@n2", Run: "x", Type: "c"}}}, []string{"2 b@n2"}},
		"messages": {agent.Effects{Messages: []agent.Message{{Topic: "lamp", Payload: []byte{0xff, 0}, Retain: true}}}, []string{"2 lamp"}},
		"all": {agent.Effects{Messages: []agent.Message{{Topic: "lamp"}}, Events: []agent.Event{{Type: "e"}}, Commands: []agent.Command{{Agent: "b@n2", Run: "x", Type: "c"}}, Next: agent.Done},
			[]string{"2 e", "3 b@n2", "4 lamp", "5 postrider.run.done"}},
		"fail": {agent.Effects{Next: agent.Fail}, []string{"2 postrider.run.failed"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(returns(c.effects)), noBackoff)
			n.Send("a", "r", "x", "1")
			n.settle()
			if got, want := n.Exported("r"), append([]string{"1 postrider.run.started"}, c.want...); !slices.Equal(got, want) {
				t.Errorf("records %v, want %v", got, want)
			}
			if got := n.StepInputs("r"); !slices.Equal(got, []string{"x"}) {
				t.Errorf("steps consumed %v", got)
			}
			if d := n.Show("r"); d.Pending != 0 || d.Step != 1 || d.Status == "paused" {
				t.Errorf("run %+v", d)
			}
		})
	}
}

// oddJSON has bytes that decoding and encoding would change: large integers, decimals, signed zero, lone surrogates,
// duplicate keys and white space.
const oddJSON = " {\"a\":9007199254740993,\t\"b\":0.10,\"c\":-0.0,\"d\":\"\\ud800 \\u00e9 <&> é\",\"a\":1e400,\n\"\":[ ]}\n"

func TestStateAndDataKeepTheirBytes(t *testing.T) {
	t.Parallel()
	var seen []agent.Step
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		s.State = slices.Clone(s.State)
		seen = append(seen, s)
		raw := json.RawMessage(oddJSON)
		return agent.Effects{State: raw, Events: []agent.Event{{Type: "e", Data: raw}}, Commands: []agent.Command{{Agent: "b@n2", Run: "x", Type: "c", Data: raw}}}, nil
	}), noBackoff)
	n.Send("a", "r", "1", oddJSON)
	n.Send("a", "r", "2", oddJSON)
	n.settle()
	if string(seen[0].State) != "null" {
		t.Errorf("first state %q, want null", seen[0].State)
	}
	if got := string(seen[1].State); got != oddJSON {
		t.Errorf("state %q", got)
	}
	for _, s := range seen {
		if got := string(s.Input.Data); got != oddJSON {
			t.Errorf("input data %q", got)
		}
	}
	if got := string(n.Show("r").State); got != oddJSON {
		t.Errorf("state shown %q", got)
	}
	if got := n.Value("SELECT count(*) FROM outbox WHERE kind IN (1, 2) AND CAST(data AS TEXT) = ?", oddJSON); got != "4" {
		t.Errorf("%s of 4 records kept their data byte for byte", got)
	}
}

func TestOmittedStateIsKeptAndNullReplacesIt(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(returns(agent.Effects{State: json.RawMessage(`{"n": 1}`)}, agent.Effects{}, agent.Effects{}, agent.Effects{State: json.RawMessage("null")}, agent.Effects{})), noBackoff)
	for i, want := range []string{`{"n": 1}`, `{"n": 1}`, `{"n": 1}`, "null", "null"} {
		n.Send("a", "r", "", "1")
		n.settle()
		if got := string(n.Show("r").State); got != want {
			t.Errorf("state %s after step %d, want %s", got, i+1, want)
		}
	}
	if got := n.Value("SELECT group_concat(codec || ' ' || COALESCE(base_id, '-'), ', ') FROM checkpoint"); got != "1 -, 1 -, 0 2, 0 2, 1 -, 0 5" {
		t.Errorf("got checkpoint codecs and bases %s, want each unchanged state to refer to the checkpoint that holds it", got)
	}
}

func TestAgentCannotChangeWhatIsStored(t *testing.T) {
	t.Parallel()
	buf := []byte(`{"n":1}`)
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Number == 1 {
			return agent.Effects{State: buf, Next: agent.Continue}, nil
		}
		if string(s.State) != `{"n":1}` {
			t.Errorf("step %d has state %s", s.Number, s.State)
		}
		copy(s.State, `{"n":8}`)
		copy(buf, `{"n":9}`)
		if s.Number == 2 {
			return agent.Effects{Next: agent.Continue}, nil
		}
		return agent.Effects{Events: []agent.Event{{Type: "e"}}}, nil
	}), noBackoff)
	n.Send("a", "r", "", "1")
	n.settle()
	n.MustBe("r", "idle", `{"n":1}`)
}

func TestContinueStepsImmediatelyWithoutInput(t *testing.T) {
	t.Parallel()
	var inputs []string
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		id := "-"
		if s.Input != nil {
			id = s.Input.ID
		}
		inputs = append(inputs, id)
		e := agent.Effects{State: json.RawMessage(fmt.Sprint(s.Number)), Next: agent.Continue}
		if s.Number == 4 || s.Number == 6 {
			e.Next = agent.Wait
		}
		return e, nil
	}), noBackoff)
	n.Send("a", "r", "one", "1")
	n.Send("a", "r", "two", "1")
	n.settle()
	if want := []string{"one", "-", "-", "-", "two", "-"}; !slices.Equal(inputs, want) {
		t.Errorf("steps consumed %v, want %v", inputs, want)
	}
}

func TestTooManyContinuesPauseTheRun(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxContinue = 7
	n := newNode(t, map[string]agent.Agent{
		"a": returns(slices.Repeat([]agent.Effects{{Next: agent.Continue}}, 100)...),
		"b": agent.Func(scripted),
	}, o)
	n.Send("a", "r", "", "1")
	n.Send("b", "healthy", "", "{}")
	n.settle()
	n.MustBe("r", "paused", "")
	if d := n.Show("r"); d.Step != 7 || !strings.Contains(d.LastError, "7 steps") {
		t.Errorf("paused at step %d with %q", d.Step, d.LastError)
	}
	if got := n.Exported("r"); got[len(got)-1] != "2 postrider.run.paused" {
		t.Errorf("records %v", got)
	}
	n.MustBe("healthy", "idle", "1")
}

// Each input resets the count of continues, so a run with many inputs never reaches MaxContinue, however its next step is
// claimed.
func TestContinuesAreCountedFromTheLastInput(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxContinue = 3
	agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Number%3 == 0 && s.Number <= 12 {
			return agent.Effects{}, nil
		}
		return agent.Effects{Next: agent.Continue}, nil
	})
	for name, settle := range map[string]func(t *testing.T, n *node){
		"consecutive steps": func(_ *testing.T, n *node) { n.settle() },
		"process dies in each step": func(t *testing.T, n *node) {
			for range 10 {
				if n.Show("r").Status == "ready" {
					n.commit(n.claimNext(t), false)
					n.restart(t, agents, o)
				}
			}
		},
		"worker yields after each step": func(t *testing.T, n *node) {
			id := n.RunID("r")
			for range 10 {
				w := &worker{pool: newPool(nil, 1, 1)}
				w.pool.saturated.Store(true)
				n.work(t.Context(), id, w)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, agents, o)
			for range 2 {
				n.Send("a", "r", "", "1")
				n.Send("a", "r", "", "1")
				settle(t, n)
			}
			n.MustBe("r", "idle", "null")
			if d := n.Show("r"); d.Step != 12 || d.Pending != 0 {
				t.Errorf("run %+v, want 12 steps", d.RunInfo)
			}
			n.Send("a", "r", "", "1")
			settle(t, n)
			n.MustBe("r", "paused", "null")
			if d := n.Show("r"); d.Step != 15 {
				t.Errorf("run %+v, want 15 steps", d.RunInfo)
			}
		})
	}
}

// commit invokes the agent for a claim and commits its effects.
func (n *node) commit(c *claim, yield bool) {
	n.T.Helper()
	plan := n.plan(c)
	n.Write(n.committing(c, plan, yield))
}

// A step's failed attempts do not carry over to the next step, even if the process crashes during that step.
func TestSuccessResetsAttempts(t *testing.T) {
	t.Parallel()
	for name, yield := range map[string]bool{"next step in flight": false, "worker yields": true} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.Send("a", "r", "x", "{}")
			n.Send("a", "r", "y", "{}")
			c := n.claimNext(t)
			n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
				return failStep(ctx, tx, c, failure{reason: "broken", status: "waiting", wakeUS: 1, attempts: 1})
			})
			if d := n.Show("r"); d.Attempts != 1 || d.LastError != "broken" {
				t.Errorf("after the failure: %+v", d.RunInfo)
			}
			if c = n.claimNext(t); c.attempt != 2 || c.lastError != "broken" {
				t.Errorf("got attempt %d, last error %q; want 2 and the previous attempt's error", c.attempt, c.lastError)
			}
			n.stopping.Store(true) // so that the crash does not count as an attempt either
			n.commit(c, yield)
			if d := n.Show("r"); d.Step != 1 || d.Attempts != 0 || d.LastError != "" {
				t.Errorf("after the success: %+v", d.RunInfo)
			}
			n.restart(t, singleAgent(scripted), noBackoff)
			if c = n.claimNext(t); c.input.ID != "y" || c.attempt != 1 || c.lastError != "" {
				t.Errorf("got input %s, attempt %d, last error %q; want y, 1 and no error", c.input.ID, c.attempt, c.lastError)
			}
		})
	}
}

// An agent may reply after its attempt was given up. Whatever happened to the run since, and whatever the effects are, the
// late reply changes nothing and the current attempt can still commit.
func TestLateReplyChangesNothing(t *testing.T) {
	t.Parallel()
	fail := func(n *node, c *claim, v failure) {
		v.reason, v.attempts = "silence", 1
		n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return failStep(ctx, tx, c, v) })
	}
	for name, meanwhile := range map[string]func(n *node, late *claim) (inFlight *claim){
		"run waits": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "waiting", wakeUS: 1 << 60})
			return nil
		},
		"step was released": func(n *node, late *claim) *claim {
			n.Write(func(ctx context.Context, tx *sqlite.Tx) error { return releaseClaim(ctx, tx, late) })
			return nil
		},
		"second attempt is in flight": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "waiting", wakeUS: 1})
			return n.claimNext(n.T)
		},
		"another branch is live": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "waiting", wakeUS: 1})
			n.Rewind("r", 1)
			return nil
		},
		"a step of another branch is in flight": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "waiting", wakeUS: 1})
			n.Rewind("r", 1)
			return n.claimNext(n.T)
		},
		// Claim tokens are never reused. If one were, the branch would still fence the step.
		"a step of another branch is in flight with the same claim token": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "waiting", wakeUS: 1})
			n.Rewind("r", 1)
			c := n.claimNext(n.T)
			n.Exec("UPDATE run SET claim = ? WHERE name = 'r'", late.token)
			c.token = late.token
			return c
		},
		"run is paused": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "paused"})
			return nil
		},
		"input was dead-lettered": func(n *node, late *claim) *claim {
			fail(n, late, failure{status: "dead"})
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			prepare(n)
			late, plan := n.claimAndPlan(t)
			inFlight := meanwhile(n, late)
			before := dump(t, n.store, false)
			for _, next := range []agent.Next{agent.Wait, agent.Continue, agent.Done} {
				for _, yield := range []bool{false, true} {
					plan.next = next
					err := n.store.Write(t.Context(), n.committing(late, plan, yield))
					if !errors.Is(err, history.ErrFenced) {
						t.Errorf("late reply, next %s, yield %v: %v, want ErrFenced", next, yield, err)
					}
				}
			}
			mustEqual(t, "after the late reply", dump(t, n.store, false), before)
			if inFlight == nil {
				return
			}
			n.commit(inFlight, true)
			if d := n.Show("r"); d.Step != 2 || d.Status != "ready" || d.Attempts != 0 {
				t.Errorf("after the current attempt committed: %+v", d.RunInfo)
			}
			if got := n.StepInputs("r"); !slices.Equal(got, []string{"first", "busy"}) {
				t.Errorf("steps consumed %v, want [first busy]", got)
			}
		})
	}
}

func TestDoneRunTakesNoStep(t *testing.T) {
	t.Parallel()
	for next, status := range map[string]string{"done": "done", "fail": "failed"} {
		n := newNode(t, singleAgent(scripted), noBackoff)
		n.Send("a", "r", "1", `{"next": "`+next+`"}`)
		n.Send("a", "r", "2", `{}`) // stays pending until the run is reopened
		n.settle()
		n.MustBe("r", status, "1")
		if d := n.Show("r"); d.Pending != 1 {
			t.Errorf("got %d pending inputs, want 1", d.Pending)
		}
	}
}

func TestInvalidEffectsNameTheirFieldAndAreRetried(t *testing.T) {
	t.Parallel()
	big := strings.Repeat("x", 256<<10)
	many := make([]agent.Event, 1001)
	for i := range many {
		many[i].Type = "e"
	}
	large := make([]agent.Message, 40)
	for i := range large {
		large[i] = agent.Message{Topic: "t", Payload: []byte(big)}
	}
	event := func(e agent.Event) agent.Effects {
		return agent.Effects{Events: []agent.Event{{Type: "good"}, e}}
	}
	command := func(c agent.Command) agent.Effects {
		return agent.Effects{Commands: []agent.Command{{Type: "good"}, c}}
	}
	message := func(m agent.Message) agent.Effects {
		return agent.Effects{Messages: []agent.Message{{Topic: "good"}, m}}
	}
	now := time.Now()
	for _, c := range []struct {
		effects agent.Effects
		want    string
	}{
		{agent.Effects{Next: "stop"}, "next: "},
		{agent.Effects{State: json.RawMessage(`{"a":}`)}, "state: is not JSON"},
		{agent.Effects{State: json.RawMessage{}}, "state: is not JSON"},
		{agent.Effects{State: json.RawMessage("\"\xff\"")}, "state: is not UTF-8"},
		{agent.Effects{State: json.RawMessage(`"` + strings.Repeat("x", 16<<20) + `"`)}, "state: has 16777218 bytes"},
		{agent.Effects{Events: many}, "effects: 1001 records"},
		{agent.Effects{Cancel: make([]string, 1001)}, "cancel: has 1001 IDs"},
		{agent.Effects{Messages: large}, "effects: records hold"},
		{event(agent.Event{}), "events[1].type: "},
		{event(agent.Event{Type: "postrider.run.done"}), "events[1].type: "},
		{event(agent.Event{Type: "a\nb"}), "events[1].type: "},
		{event(agent.Event{Type: strings.Repeat("x", 256)}), "events[1].type: has 256 bytes"},
		{event(agent.Event{Type: "e", Subject: "\x00"}), "events[1].subject: "},
		{event(agent.Event{Type: "e", Subject: strings.Repeat("x", 1025)}), "events[1].subject: has 1025"},
		{event(agent.Event{Type: "e", Data: json.RawMessage(`{`)}), "events[1].data: is not JSON"},
		{event(agent.Event{Type: "e", Data: json.RawMessage(`"` + big + `"`)}), "events[1].data: has 262146 bytes"},
		{command(agent.Command{}), "commands[1].type: "},
		{command(agent.Command{Agent: "no spaces", Type: "t"}), "commands[1].agent: "},
		{command(agent.Command{Agent: "nobody", Run: "x", Type: "t"}), "commands[1].agent: nobody is not hosted here"},
		{command(agent.Command{Agent: "nobody@n1", Run: "x", Type: "t"}), "commands[1].agent: nobody is not hosted here"},
		{command(agent.Command{Agent: "b@", Run: "x", Type: "t"}), "commands[1].agent: node"},
		{command(agent.Command{Agent: "@n2", Run: "x", Type: "t"}), "commands[1].agent: is empty"},
		{command(agent.Command{Agent: "b@n2@n3", Run: "x", Type: "t"}), "commands[1].agent: node"},
		{command(agent.Command{Agent: "b", Type: "t"}), "commands[1].run: is required"},
		{command(agent.Command{Agent: "a@n2", Type: "t"}), "commands[1].run: is required"},
		{command(agent.Command{Run: "a\nb", Type: "t"}), "commands[1].run: "},
		{command(agent.Command{Type: "t", Data: json.RawMessage(`nul`)}), "commands[1].data: is not JSON"},
		{command(agent.Command{Type: "t", ID: strings.Repeat("x", 256)}), "commands[1].id: has 256"},
		{command(agent.Command{Type: "t", ID: "a\x7f"}), "commands[1].id: "},
		{command(agent.Command{Type: "t", In: -time.Second}), "commands[1].in: -1s is negative"},
		{command(agent.Command{Type: "t", In: 1, At: now}), "commands[1].at: cannot be combined with in"},
		{command(agent.Command{Type: "t", At: time.Date(10_000, 1, 1, 0, 0, 0, 0, time.UTC)}), "commands[1].at: "},
		{command(agent.Command{Type: "t", ExpiresIn: -1}), "commands[1].expires_in: "},
		{message(agent.Message{}), "messages[1].topic: is empty"},
		{message(agent.Message{Topic: "a/#"}), "messages[1].topic: "},
		{message(agent.Message{Topic: "postrider/v1/x"}), "messages[1].topic: "},
		{message(agent.Message{Topic: "$SYS/x"}), "messages[1].topic: "},
		{message(agent.Message{Topic: "t", Payload: []byte(big + "x")}), "messages[1]: payload has 262145 bytes"},
		{message(agent.Message{Topic: "t", ExpiresIn: -1}), "messages[1].expires_in: "},
	} {
		t.Run(c.want, func(t *testing.T) {
			var lastError string
			var n *node
			n = newNode(t, map[string]agent.Agent{"b": agent.Func(scripted), "a": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
				if s.Attempt == 1 {
					return c.effects, nil
				}
				lastError = s.LastError
				if got := n.Exported("r"); len(got) != 1 {
					t.Errorf("got records %v after invalid effects, want only run.started", got)
				}
				n.WantValue("SELECT count(*) FROM inbox", "1")
				return agent.Effects{}, nil
			})}, noBackoff)
			n.Send("a", "r", "x", "1")
			n.settle()
			if !strings.Contains(lastError, "invalid effects: "+c.want) {
				t.Errorf("last error %.200q, want %q", lastError, c.want)
			}
			n.MustBe("r", "idle", "null")
		})
	}
}

func TestRecordsCarryCorrelationAndCausation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		n.Send("a", "r", "in-1", `{"events": [{"type": "e"}], "commands": [{"agent": "b@n2", "run": "x", "type": "c", "id": "k", "expires_in": "1h"}, {"run": "r2", "type": "c",
		"data": {"commands": [{"agent": "b@n2", "run": "y", "type": "c"}]}}]}`)
		n.settle()
		for query, want := range map[string]string{
			"SELECT correlation || ' ' || causation FROM outbox WHERE type = 'e'": "in-1 in-1",
			// The ID is built from the sender's command ID and run, or else from the command's position.
			"SELECT input_id || ' ' || hops || ' ' || to_node || ' ' || to_agent || ' ' || to_run || ' ' || ((expires_us - occurred_us + 500000) / 1000000) FROM outbox WHERE to_run = 'x'": "pr:n1/d/r/k 1 n2 b x 3600",
			"SELECT input_id = 'pr:' || (SELECT ulid FROM branch WHERE id = o.branch) || '/1/0' AND hops = 1 FROM outbox o WHERE to_run = 'y'":                                              "1",
			"SELECT correlation FROM outbox WHERE to_run = 'y'": "in-1",
		} {
			n.WantValue(query, want)
		}
	})
}

// The statements of these transactions find rows through indexes and never sort, so the size of the tables does not matter.
func TestHotStatementsScanNoTable(t *testing.T) {
	t.Parallel()
	queries := map[string]bool{}
	n := newNode(t, singleAgent(scripted), noBackoff)
	note := func(q string) error { queries[q] = true; return nil }
	n.before = note
	prepare(n)
	n.settle()
	if _, err := n.TrySend("a", "over", "z", "{}"); err == nil {
		t.Error("a done run accepted an input")
	}
	n.before = nil // skip the relay's statements
	n.Ship(n.Show("r").Branch, n.Show("r").LSN)
	n.before = note
	n.Rewind("r", 1)
	n.settle()
	n.before = nil
	db := n.store.Reader()
	queries[readyQuery], queries[inboxCounts] = true, true
	for q := range queries {
		rows, err := db.Query("EXPLAIN QUERY PLAN "+q, slices.Repeat([]any{1}, 30)...)
		if err != nil {
			t.Fatalf("%s: %v", q, err)
		}
		for rows.Next() {
			var id, parent, unused int64
			var step string
			testkit.Must(t, rows.Scan(&id, &parent, &unused, &step))
			_, index, _ := strings.Cut(step, "INDEX ")
			if q == inboxCounts && slices.Contains([]string{"inbox_pending", "inbox_dead", "postrider_wait_failing"}, index) {
				continue // these partial indexes hold only the counted rows
			}
			if strings.HasPrefix(q, history.WithBases) && (step == "SCAN b" || step == "SCAN base") {
				continue // the bases of one state
			}
			if step == "SCAN sqlite_sequence" {
				continue // one row for each table, which every insert scans too
			}
			scan, ok := strings.CutPrefix(step, "SCAN ")
			if ok && scan != "w" && scan != "walk" && !strings.HasPrefix(scan, "run USING INDEX run_wake") && scan != "CONSTANT ROW" ||
				strings.Contains(step, "TEMP B-TREE") {
				t.Errorf("query plan scans or sorts: %s\nstatement:\n%s", step, q)
			}
		}
		if err := rows.Err(); err != nil {
			t.Error(err)
		}
		rows.Close()
	}
	if len(queries) < 30 {
		t.Errorf("only %d statements", len(queries))
	}
}
