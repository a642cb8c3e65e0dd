package query_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/test/executortest"
	"postrider/executor/internal/validate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// everyState returns a node with an input in every state, and the state of each input by ID.
func everyState(t *testing.T) (*executortest.Node, map[string]string) {
	t.Helper()
	m := failByID{"dead": agent.Terminal, "stuck": agent.Retryable}
	n := newNode(t, map[string]agent.Agent{"a": m, "gone": agent.Func(scripted)}, noBackoff)
	n.Send("gone", "g", "first", "{}")
	n.Send("a", "r", "first", `{"commands": [{"type": "t", "in": "1h", "id": "c", "data": {}}, {"run": "w", "type": "t", "id": "w", "data": {"commands": []}}]}`)
	n.Settle()
	n.Send("a", "r", "dead", "{}")
	n.Send("a", "r", "cancels", `{"cancel": ["c"]}`)
	n.Send("a", "r", "given-up", "{}")
	n.Drop(n.Row("r", "given-up"))
	n.Send("a", "p", "stuck", "{}")
	n.Send("a", "p", "behind", "{}")
	n.Settle()
	o := noBackoff
	o.Routes = map[string]executor.Route{"far": {Node: "n2"}}
	n.Restart(t, map[string]agent.Agent{"a": m}, o)
	n.Send("gone", "g", "unhosted", "{}")
	n.Settle()
	n.Must(n.TrySend("far", "f", "handed", "{}"))
	n.Must(inbox.NewRouter(n.Store(), func() {}).RouteBatch(t.Context()))
	n.Must(n.TrySend("far", "f", "elsewhere", "{}"))
	n.Must(n.TrySend("far@n3", "f", "addressed", "{}"))
	n.Must(executor.Submit(t.Context(), n.Store(), executor.Input{Tenant: "d", Agent: "a", Run: "r", ID: "timer", Type: "t", Data: []byte("{}"), In: time.Hour}))
	n.Send("a", "r", "running", "{}") // stored after the timer, due before it
	next := n.Show("r").Step + 1
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		token, step := runstate.Token{}, runstate.Step{Number: next, Alone: true}
		err := tx.Get(ctx, `SELECT r.id, r.live, r.claim + 1, i.id FROM run r JOIN inbox i ON i.run = r.id
			WHERE i.input_id = 'running'`, nil, &token.Run, &token.Branch, &token.Number, &step.Input)
		return errors.Join(err, runstate.Claim(ctx, tx, token, step, n.Store().Boot()))
	})
	return n, map[string]string{"first": query.InputConsumed, "cancels": query.InputConsumed, validate.CommandIDPrefix + "n1/d/r/c": query.InputCancelled, "dead": query.InputDead, "given-up": query.InputDropped,
		"stuck": query.InputPaused, "behind": query.InputPending, "unhosted": query.InputUnhosted, "handed": query.InputHanded, "elsewhere": query.InputElsewhere, "addressed": query.InputElsewhere,
		"running": query.InputRunning, "timer": query.InputWaiting, validate.CommandIDPrefix + "n1/d/r/w": query.InputConsumed}
}

func TestInputsCanBeListedByEachSingleState(t *testing.T) {
	t.Parallel()
	n, _ := everyState(t)
	list := func(run string, states ...string) []query.InputInfo {
		t.Helper()
		inputs, _, err := query.Inputs(t.Context(), n.Store(), query.InputFilter{Run: run, States: states, Limit: 100})
		if err != nil {
			t.Fatalf("run %s, states %v: %v", run, states, err)
		}
		return inputs
	}
	for _, run := range []string{"r", "p", "g", "f", "w"} {
		for _, state := range query.InputStates {
			want := slices.DeleteFunc(list(run, query.InputStates...), func(in query.InputInfo) bool { return in.State != state })
			if got := list(run, state); !slices.EqualFunc(got, want, func(a, b query.InputInfo) bool { return a.Row == b.Row }) {
				t.Errorf("run %s, state %s: got %+v, want %+v", run, state, got, want)
			}
		}
	}
}

func TestInputsReportsStateAndReason(t *testing.T) {
	t.Parallel()
	n, want := everyState(t)
	got, why := map[string]string{}, map[string]string{}
	for _, run := range []string{"r", "p", "g", "f", "w"} {
		list, _, err := query.Inputs(t.Context(), n.Store(), query.InputFilter{Run: run, States: query.InputStates, Limit: 100})
		testkit.Must(t, err)
		for _, in := range list {
			if in.Run != run || in.Data != nil {
				t.Errorf("run %s has %+v", run, in)
			}
			got[in.ID], why[in.ID] = in.State, in.Reason+in.LastError
		}
	}
	for id, state := range want {
		if got[id] != state {
			t.Errorf("%s is %q, want %s", id, got[id], state)
		}
		in, err := query.FindInput(t.Context(), n.Store(), "d", map[string]string{"stuck": "p", "behind": "p", "unhosted": "g", "handed": "f", "elsewhere": "f", "addressed": "f",
			validate.CommandIDPrefix + "n1/d/r/w": "w"}[id]+map[bool]string{true: "r"}[n.Value("SELECT run_name FROM inbox WHERE input_id = ?", id) == "r" || id == "first"], id)
		if err != nil || in.State != state || in.Data == nil {
			t.Errorf("find %s: %+v, %v", id, in, err)
		}
	}
	for id, want := range map[string]string{"dead": "no dead", "stuck": "no stuck", "behind": fmt.Sprintf("paused at input %d", n.Row("p", "stuck")), "unhosted": "agent gone is not hosted here",
		"handed": "to node n2", "elsewhere": "routed to node n2", "addressed": "routed to node n3", "given-up": "by an operator"} {
		if !strings.Contains(why[id], want) {
			t.Errorf("%s: %q, want %q", id, why[id], want)
		}
	}

	// List the live inputs of all runs in pages, ordered by due time.
	var live []string
	for id, state := range want {
		if slices.Contains(query.InputStates[:query.LiveStates], state) {
			live = append(live, id)
		}
	}
	for _, size := range []int{1, 3, 100} {
		var ids []string
		var due int64
		f := query.InputFilter{Tenant: "d", States: query.InputStates[:query.LiveStates], Limit: size, Data: true}
		for more := true; more; {
			var page []query.InputInfo
			var err error
			if page, more, err = query.Inputs(t.Context(), n.Store(), f); err != nil {
				t.Fatal(err)
			}
			for _, in := range page {
				if in.DueUS < due || string(in.Data) != "{}" {
					t.Errorf("input %+v has the wrong data or is due before the previous input (%d)", in, due)
				}
				ids, due, f.After = append(ids, in.ID), in.DueUS, in.Row
			}
		}
		if ids[len(ids)-1] != "timer" {
			t.Errorf("got %v, want the timer last", ids)
		}
		slices.Sort(ids)
		if slices.Sort(live); !slices.Equal(ids, live) {
			t.Errorf("in pages of %d: %v, want %v", size, ids, live)
		}
	}
	for name, c := range map[string]struct {
		f    query.InputFilter
		want string
	}{
		"tenant": {query.InputFilter{Tenant: "e", States: query.InputStates[:query.LiveStates]}, ""},
		"agent":  {query.InputFilter{Agent: "far", States: query.InputStates[:query.LiveStates]}, "elsewhere addressed"},
		"state":  {query.InputFilter{States: []string{query.InputDead, query.InputDropped}}, "dead given-up"},
		"both":   {query.InputFilter{Run: "f", Agent: "a", States: query.InputStates}, ""},
	} {
		c.f.Limit = 10
		list, _, err := query.Inputs(t.Context(), n.Store(), c.f)
		var ids []string
		for _, in := range list {
			ids = append(ids, in.ID)
		}
		if got := strings.Join(ids, " "); err != nil || got != c.want {
			t.Errorf("%s: %s, %v, want %s", name, got, err, c.want)
		}
	}
	if _, _, err := query.Inputs(t.Context(), n.Store(), query.InputFilter{States: query.InputStates, Limit: 1}); !errors.Is(err, executor.ErrInvalid) {
		t.Errorf("consumed inputs of all runs: got %v, want ErrInvalid", err)
	}
	if _, _, err := query.Inputs(t.Context(), n.Store(), query.InputFilter{States: query.InputStates[:1], Limit: 1, After: 1 << 40}); !errors.Is(err, executor.ErrNotFound) {
		t.Errorf("page after an unknown input: got %v, want ErrNotFound", err)
	}
}

// A handed-over input is found only while its ID is remembered, whether the ID was explicit or generated.
func TestFindInputThatWasHandedOver(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	named := n.Send("b", "r", "x", "{}")
	unnamed, err := executor.Submit(t.Context(), n.Store(), executor.Input{Tenant: "d", Agent: "b", Run: "r", Type: "t", Data: []byte("{}")})
	testkit.Must(t, err)
	n.Settle()
	for _, id := range []string{named.ID, unnamed.ID} {
		if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", id); err != nil || in.State != query.InputHanded || in.Node != "n2" {
			t.Errorf("%s: %+v, %v", id, in, err)
		}
	}
	n.Exec("DELETE FROM seen") // simulate the end of the deduplication window
	for _, id := range []string{named.ID, unnamed.ID} {
		if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", id); !errors.Is(err, executor.ErrNotFound) {
			t.Errorf("%s: %+v, %v", id, in, err)
		}
	}
	if got := n.Inputs("r"); got != "x handed-over, "+unnamed.ID+" handed-over" {
		t.Errorf("inputs: %s", got)
	}
}

// An unassigned input is reported as elsewhere only if it will be handed over. That is not the case if its run has steps or
// earlier inputs here.
func TestUnassignedInputShowsItsDestination(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"b": agent.Func(scripted)}, noBackoff)
	n.Send("b", "began", "1", "{}")
	n.Settle()
	n.Send("b", "waits", "1", "{}")
	n.Restart(t, singleAgent(scripted), routed("b=n2"))
	for _, run := range []string{"began", "waits", "new"} {
		n.Exec(`INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
			VALUES ('d', ?, 'b', 'stray', 't', 'cli', 1, 1, x'7b7d')`, run)
	}
	check := func(run, state, node, why string) {
		t.Helper()
		in, err := query.FindInput(t.Context(), n.Store(), "d", run, "stray")
		if err != nil || in.State != state || in.Node != node || !strings.Contains(in.Reason, why) {
			t.Errorf("unassigned input of run %s: got %+v, %v; want %s", run, in, err, state)
		}
	}
	check("began", query.InputUnhosted, "", "agent b is not hosted here")
	check("waits", query.InputUnhosted, "", "agent b is not hosted here")
	check("new", query.InputElsewhere, "n2", "routed to node n2")
	n.Settle()
	check("began", query.InputUnhosted, "", "agent b is not hosted here")
	if got := n.Inputs("waits") + "; " + n.Inputs("new"); got != "stray handed-over, 1 handed-over; stray handed-over" && got != "1 handed-over, stray handed-over; stray handed-over" {
		t.Errorf("inputs: %s", got)
	}
}

// An ID refers to the input that owns it, even if later dead letters share it. After the ID has expired, the newest input is
// returned.
func TestFindInputReturnsTheOwnerOfAnID(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "s", "1", `{"commands": [{"run": "r", "type": "t", "id": "c", "data": {}}, {"type": "t", "run": "r", "data": {}}]}`)
	n.Settle()
	n.Send("a", "s", "2", `{"commands": [{"run": "r", "type": "t", "id": "c", "data": {"next": "wait"}}]}`)
	n.Settle()
	id := validate.CommandIDPrefix + "n1/d/s/c"
	if got := n.Inputs("r"); !strings.Contains(got, id+" consumed") || !strings.Contains(got, id+" dead") {
		t.Fatalf("inputs: %s", got)
	}
	in, err := query.FindInput(t.Context(), n.Store(), "d", "r", id)
	if err != nil || in.State != query.InputConsumed || in.Step == 0 || in.Branch != n.Show("r").Branch || string(in.Data) != "{}" {
		t.Errorf("%+v, %v", in, err)
	}
	// An input with a generated ID is found by walking the steps of any branch.
	for i := range 40 {
		n.Send("a", "r", fmt.Sprint(i), "{}")
	}
	n.Settle()
	unnamed := n.Value("SELECT input_id FROM inbox WHERE run_name = 'r' AND input_id LIKE 'pr:%/1/1'")
	for range 2 {
		if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", unnamed); err != nil || in.State != query.InputConsumed || in.ID != unnamed {
			t.Errorf("%+v, %v", in, err)
		}
		n.Rewind("r", 0)
	}
	for _, c := range [][3]string{{"d", "r", "nothing"}, {"d", "nobody", id}, {"e", "r", id}, {"d", record.NodeRun, id}} {
		if in, err := query.FindInput(t.Context(), n.Store(), c[0], c[1], c[2]); !errors.Is(err, executor.ErrNotFound) {
			t.Errorf("%v: %+v, %v", c, in, err)
		}
	}
}

func TestChainLeadsFromInputToRecordToInput(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	if _, err := executor.Submit(t.Context(), n.Store(), executor.Input{Tenant: "d", Agent: "a", Run: "r", ID: "1", Type: "order", Source: "cli", Trace: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		Data: []byte(`{"state": {"x": 1}, "events": [{"type": "e", "data": [1]}], "messages": [{"topic": "lamp", "text": "ON"}],
			"commands": [{"agent": "b@n2", "run": "far", "type": "t", "id": "f", "data": 7}, {"run": "near", "type": "t", "id": "n", "data": {}}]}`)}); err != nil {
		t.Fatal(err)
	}
	n.Settle()
	for i := range 40 { // more than the distance between indexed steps
		n.Send("a", "r", fmt.Sprint("x", i), `{"events": [{"type": "e2"}]}`)
	}
	n.Settle()
	all, err := query.Chain(t.Context(), n.Store(), "d", "r", 100)
	if err != nil || len(all) != 42 {
		t.Fatalf("%d steps, %v", len(all), err)
	}
	start, first := all[0], all[1]
	if start.Step != 0 || start.In != nil || len(start.Records) != 1 || start.Records[0].Type != record.TypeRunStarted {
		t.Errorf("%+v", start)
	}
	if first.Step != 1 || first.In == nil || first.In.ID != "1" || first.In.Type != "order" || first.In.Source != "cli" || first.In.Correlation != "1" || first.In.Data != nil {
		t.Errorf("%+v", first)
	}
	var got []string
	for _, r := range first.Records {
		got = append(got, strings.Join([]string{fmt.Sprint(r.LSN), r.Kind, r.Type, r.Destination, r.Run, r.InputID, r.State, r.Correlation, r.Causation}, " "))
		if !strings.HasPrefix(r.Trace, "00-0af7651916cd43dd8448eb211c80319c") {
			t.Errorf("%+v", r)
		}
	}
	if want := "2 event e    pending 1 1|3 command t b@n2 far pr:n1/d/r/f pending 1 1|4 message  lamp   pending 1 1"; strings.Join(got, "|") != want {
		t.Errorf("records:\n%s, want\n%s", strings.Join(got, "|"), want)
	}
	if c := first.Commands; len(c) != 1 || c[0].Run != "near" || c[0].ID != "pr:n1/d/r/n" || c[0].State != query.InputConsumed || c[0].Correlation != "1" || c[0].Causation == "" {
		t.Errorf("%+v", c)
	}
	// The command that this step created is the input of the next link.
	near, err := query.Chain(t.Context(), n.Store(), "d", "near", 1)
	if err != nil || len(near) != 1 || near[0].In.ID != first.Commands[0].ID || near[0].In.Correlation != "1" || near[0].In.Causation != first.Commands[0].Causation {
		t.Errorf("%+v, %v", near, err)
	}
	for i, l := range all[2:] {
		if l.In == nil || l.In.ID != fmt.Sprint("x", i) || len(l.Records) != 1 || l.Records[0].LSN != l.LSN || len(l.Commands) != 0 {
			t.Errorf("step %d: %+v", l.Step, l)
		}
	}

	// EffectsOf returns one step with all its data, even after a rewind has abandoned it.
	for _, live := range []bool{true, false} {
		l, err := query.EffectsOf(t.Context(), n.Store(), first.Branch, 1)
		if err != nil || l.Live != live || string(l.State) != `{"x": 1}` || len(l.Records) != 3 || string(l.Records[0].Data) != "[1]" ||
			string(l.Records[2].Data) != "ON" || string(l.In.Data[:9]) != `{"state":` {
			t.Errorf("live %t: %+v, %v", live, l, err)
		}
		n.Rewind("r", 0)
	}
	for _, c := range []struct {
		branch string
		step   int64
	}{{first.Branch, 99}, {"01ARZ3NDEKTSV4RRFFQ69G5FAV", 1}, {n.Show("r").Branch, 0}} {
		if l, err := query.EffectsOf(t.Context(), n.Store(), c.branch, c.step); !errors.Is(err, executor.ErrNotFound) {
			t.Errorf("%v: %+v, %v", c, l, err)
		}
	}
}

// A runtime record that is appended after a step is not an effect of that step.
func TestEffectsOfExcludesRuntimeRecords(t *testing.T) {
	t.Parallel()
	m := failByID{"2": agent.Retryable}
	n := newFailingNode(t, m, noBackoff)
	n.Send("a", "r", "1", `{"events": [{"type": "e"}]}`)
	n.Send("a", "r", "2", `{}`)
	n.Settle()
	n.MustBe("r", "paused", "1")
	clear(m)
	n.Must(admin.Resume(t.Context(), n.Store(), "d", "r", ""))
	n.Settle()
	for step, want := range map[int64]int{1: 1, 2: 0} {
		l, err := query.EffectsOf(t.Context(), n.Store(), n.Show("r").Branch, step)
		if err != nil || len(l.Records) != want {
			t.Errorf("step %d: %+v, %v", step, l.Records, err)
		}
	}
}

// An input on a best-effort route reports why the relay cannot send it, and the time of the next retry.
func TestBestEffortInputReportsADisconnectedRelay(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2,best-effort", "c=n2"))
	n.Send("b", "r", "x", "{}")
	n.Send("c", "r", "y", "{}")
	n.Exec("UPDATE inbox SET next_us = ? WHERE input_id IN ('x', 'y')", n.Store().SteadyUS()-1)
	later := time.Now().Add(time.Hour).UnixMicro()
	for _, c := range []struct {
		lease       []any // the relay's last error and retry time
		why         string
		nextX, next int64
	}{
		{nil, "routed to node n2", 0, 0},
		{[]any{"refused", later}, "routed to node n2, but the relay is disconnected: refused", later, 0},
		{[]any{"refused", 1}, "routed to node n2, but the relay is disconnected: refused", 0, 0},
		{[]any{nil, nil}, "routed to node n2", 0, 0},
	} {
		if c.lease != nil {
			n.Exec("INSERT OR REPLACE INTO relay_lease (id, fence, holder, since_us, last_error, next_us) VALUES (1, 1, 'h', 1, ?, ?)", c.lease...)
		}
		x, err := query.FindInput(t.Context(), n.Store(), "d", "r", "x")
		y, yerr := query.FindInput(t.Context(), n.Store(), "d", "r", "y")
		if err != nil || x.State != query.InputElsewhere || x.Reason != c.why || x.NextUS != c.nextX {
			t.Errorf("lease %v: best-effort input has state %s, reason %q, next retry %d, error %v", c.lease, x.State, x.Reason, x.NextUS, err)
		}
		if yerr != nil || y.Reason != "routed to node n2" || y.NextUS != c.next {
			t.Errorf("lease %v: durable input has reason %q, next retry %d, error %v", c.lease, y.Reason, y.NextUS, yerr)
		}
	}
}

// A timer of an ended run does not fire until the run is reopened.
func TestTimerReportsThatItsRunHasEnded(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Must(executor.Submit(t.Context(), n.Store(), executor.Input{Tenant: "d", Agent: "a", Run: "r", ID: "timer", Type: "t", Data: []byte("{}"), In: time.Hour}))
	if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", "timer"); err != nil || in.RunOver() || in.Reason != "" {
		t.Errorf("timer before the run ended: %+v, %v", in, err)
	}
	n.Send("a", "r", "end", `{"next": "done"}`)
	n.Settle()
	in, err := query.FindInput(t.Context(), n.Store(), "d", "r", "timer")
	if err != nil || in.State != query.InputWaiting || !in.RunOver() || in.Reason != "its run is done" {
		t.Errorf("%+v, %v", in, err)
	}
	if end, err := query.FindInput(t.Context(), n.Store(), "d", "r", "end"); err != nil || end.RunOver() || end.Reason != "" {
		t.Errorf("input that ended the run: %+v, %v", end, err)
	}
	n.Must(admin.Reopen(t.Context(), n.Store(), "d", "r", ""))
	if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", "timer"); err != nil || in.RunOver() || in.Reason != "" {
		t.Errorf("timer after the run was reopened: %+v, %v", in, err)
	}
}

// A cancelled command for another node has no run here. It is listed under the name of its target run.
func TestCancelledUnassignedInputIsListedByItsRun(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	n.Send("a", "r", "go", `{"commands": [{"agent": "b", "run": "r2", "type": "t", "data": {}, "id": "c", "in": "1h"}]}`)
	n.Settle()
	n.Send("a", "r", "stop", `{"cancel": ["c"]}`)
	n.Settle()
	list, _, err := query.Inputs(t.Context(), n.Store(), query.InputFilter{Tenant: "d", Run: "r2", States: query.InputStates, Limit: 10})
	if err != nil || len(list) != 1 || list[0].State != query.InputCancelled {
		t.Errorf("%+v, %v", list, err)
	}
}
