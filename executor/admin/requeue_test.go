package admin_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestRequeuedInputKeepsIDAndOrder(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Terminal, "2": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	for _, id := range []string{"1", "2"} {
		n.Send("a", "r", id, "{}")
	}
	n.Settle()
	if got := n.Inputs("r"); got != "1 dead, 2 dead" {
		t.Fatalf("inputs: %s", got)
	}
	clear(m)
	n.Send("a", "r", "3", "{}")
	one, two := n.Row("r", "1"), n.Row("r", "2")
	n.Requeue(two)
	if out := n.Send("a", "r", "2", "{}"); !out.Duplicate {
		t.Error("the ID of a requeued input was not reported as a duplicate")
	}
	n.Requeue(one)
	if got := n.Inputs("r"); got != "1 pending, 2 pending, 3 pending" {
		t.Errorf("inputs: %s", got)
	}
	n.Settle()
	if got := strings.Join(n.StepInputs("r"), " "); got != "1 2 3" {
		t.Errorf("steps consumed %s, want 1 2 3", got)
	}
	n.WantAudit(t, fmt.Sprintf("requeue d/r input %d 2 ", two), fmt.Sprintf("requeue d/r input %d 1 ", one))
	if out := n.Send("a", "r", "1", "{}"); !out.Duplicate {
		t.Error("the ID of a consumed input was not reported as a duplicate")
	}

	// These are outside inputs, so a rewind does not redeliver them and their IDs stay in use.
	n.Rewind("r", 1)
	n.Settle()
	if got := n.Inputs("r"); got != "1 consumed, 2 consumed, 3 consumed" {
		t.Errorf("after a rewind: %s", got)
	}
}

// A requeued command from a kept step is pending again, like any other, when a rewind abandons the step that consumed it.
func TestRequeuedCommandIsRewoundWithItsSteps(t *testing.T) {
	t.Parallel()
	m := failByID{}
	n := newFailingNode(t, m, noBackoff)
	n.Send("a", "r", "1", `{"commands": [{"type": "t", "id": "c", "data": {}}]}`)
	id := validate.CommandIDPrefix + "n1/d/r/c"
	m[id] = agent.Terminal
	n.Settle()
	clear(m)
	n.Requeue(n.Row("r", id))
	n.Settle()
	n.Rewind("r", 1)
	if got := n.Inputs("r"); got != "1 consumed, "+id+" pending" {
		t.Errorf("inputs after a rewind that keeps the step that created the command: %s", got)
	}
	n.Settle()
	n.Rewind("r", 0)
	if got := n.Inputs("r"); got != "1 consumed, "+id+" consumed" || n.Value("SELECT count(*) FROM seen WHERE input_id = ?", id) != "0" {
		t.Errorf("inputs after a rewind that abandons the step that created the command: %s", got)
	}
}

func TestRequeueResetsAttempts(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Retryable}
	o := noBackoff
	o.MaxAttempts, o.DeadLetter = 3, true
	n := newFailingNode(t, m, o)
	n.Send("a", "r", "1", "{}")
	n.Settle()
	row := n.Row("r", "1")
	n.Requeue(row)
	in, err := query.ReadInput(t.Context(), n.Store(), row)
	if err != nil || in.Attempts != 0 || in.LastError != "" || in.Reason != "" || in.NextUS != 0 || in.State != query.InputPending {
		t.Errorf("%+v, %v", in, err)
	}
	n.Settle()
	in, err = query.ReadInput(t.Context(), n.Store(), row)
	if err != nil || in.Attempts != 3 || in.State != query.InputDead || !strings.Contains(in.Reason, "no 1") {
		t.Errorf("%+v, %v", in, err)
	}
}

// A requeued input loses an expiry that has passed. Otherwise it would expire again immediately.
func TestRequeuedInputDoesNotExpireAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", "{}")
	n.Exec("UPDATE inbox SET expires_us = 1")
	n.Settle()
	if got := n.Inputs("r"); got != "1 dead" {
		t.Fatalf("inputs: %s", got)
	}
	if list := n.Requeue(n.Row("r", "1")); !list[0].NoExpiry {
		t.Errorf("%+v", list)
	}
	n.Settle()
	n.MustBe("r", "idle", "1")
}

func TestRequeueRejectsUndeliverableInputs(t *testing.T) {
	t.Parallel()
	m := failByID{"dead": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	for _, run := range []string{"over", "gone", "r"} {
		n.Send("a", run, "dead", "{}")
	}
	n.Settle()
	n.Send("a", "over", "end", `{"next": "done"}`)
	n.Send("a", "gone", "end", `{"next": "fail"}`)
	// Commands that their runs must reject: one reuses an ID for other content, and one names the wrong agent.
	n.Send("a", "r", "x1", `{"commands": [{"run": "r2", "type": "t", "id": "c", "data": {}}]}`)
	n.Settle()
	n.Rewind("r2", 0) // the consumed input keeps its ID
	n.Send("a", "r", "x2", `{"commands": [{"run": "r2", "type": "t", "id": "c", "data": {"next": "wait"}},
		{"agent": "b", "run": "r2", "type": "t", "id": "d", "data": {}}]}`)
	n.Settle()
	m["stuck"] = agent.Retryable
	n.Send("a", "p", "stuck", "{}")
	n.Settle()
	n.Send("a", "r", "later", "{}")
	if _, err := executor.Receive(t.Context(), n.Store(), []ingress.Inbound{
		{Tenant: "d", Agent: "a", Run: "r", Type: ingress.TypeRaw, Source: "mqtt:x",
			Data: []byte(`{"fine": true}`), Fault: "is no CloudEvent"},
		{Tenant: "d", Agent: "a", Run: "r", ID: "pr:x", Type: "t", Source: "mqtt:x", Data: []byte(`{}`)},
	}); err != nil {
		t.Fatal(err)
	}
	before := dump(t, n.Store(), false)
	for _, c := range []struct {
		row  int64
		is   error
		want string
	}{
		{n.Row("over", "dead"), executor.ErrConflict, "run over is done and accepts no input"},
		{n.Row("gone", "dead"), executor.ErrConflict, "run gone is failed and accepts no input"},
		{n.Row("over", "end"), executor.ErrConflict, "is consumed, not dead"},
		{n.Row("r", "later"), executor.ErrConflict, "is pending, not dead"},
		{n.Row("p", "stuck"), executor.ErrConflict, "run p is paused at it"},
		{n.Row("r2", validate.CommandIDPrefix+"n1/d/r/c"), executor.ErrConflict, "belongs to another input of run r2"},
		{n.Row("r2", validate.CommandIDPrefix+"n1/d/r/d"), executor.ErrConflict, "is for agent b, but run r2 belongs to agent a"},
		{n.Row("r", ""), executor.ErrConflict, "is malformed and cannot be delivered to an agent: is no CloudEvent"},
		{n.Row("r", "pr:x"), executor.ErrConflict, "is malformed and cannot be delivered to an agent: id: "},
		{1 << 40, executor.ErrNotFound, "there is no input 1099511627776"},
	} {
		_, err := admin.Requeue(t.Context(), n.Store(), admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "dead"), c.row}}, "")
		if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("row %d: %v, want %q", c.row, err, c.want)
		}
	}
	_, err := admin.Requeue(t.Context(), n.Store(), admin.Selection{Tenant: "e", Rows: []int64{n.Row("r", "dead")}}, "")
	if !errors.Is(err, executor.ErrNotFound) {
		t.Errorf("requeue for another tenant: got %v, want ErrNotFound", err)
	}
	for _, which := range []admin.Selection{{}, {Tenant: "d"}} {
		if _, err := admin.Requeue(t.Context(), n.Store(), which, ""); !errors.Is(err, executor.ErrInvalid) {
			t.Errorf("requeue of an empty selection: got %v, want ErrInvalid", err)
		}
		if _, err := admin.Drop(t.Context(), n.Store(), which, ""); !errors.Is(err, executor.ErrInvalid) {
			t.Errorf("drop of an empty selection: got %v, want ErrInvalid", err)
		}
	}
	mustEqual(t, "after rejected requests", dump(t, n.Store(), false), before)

	// A bulk requeue skips the dead letters that cannot be requeued.
	clear(m)
	list, err := admin.Requeue(t.Context(), n.Store(), admin.Selection{Tenant: "d", All: true}, "")
	refused := 0
	for _, h := range list {
		if h.Refused != nil {
			refused++
		}
	}
	if err != nil || len(list) != 7 || refused != 6 {
		t.Errorf("requeue of all: got %+v, %v; want 7 results, 6 of them refused", list, err)
	}
	n.Settle()
	if got := n.Inputs("r"); !strings.Contains(got, "dead consumed") {
		t.Errorf("inputs: %s", got)
	}
}

// A dead letter for an unknown agent can be requeued once that agent is hosted.
func TestRequeueCreatesAMissingRun(t *testing.T) {
	t.Parallel()
	n := newFailingNode(t, failByID{}, noBackoff)
	in := []ingress.Inbound{{Tenant: "d", Agent: "c", Run: "r", ID: "1", Type: "t", Source: "mqtt:x", Data: []byte(`{}`)}}
	if out, err := executor.Receive(t.Context(), n.Store(), in); err != nil || out[0] != record.DeadInput {
		t.Fatalf("%v, %v", out, err)
	}
	row := n.Row("r", "1")
	_, err := admin.Requeue(t.Context(), n.Store(), admin.Selection{Rows: []int64{row}}, "")
	if !errors.Is(err, executor.ErrConflict) || !strings.Contains(err.Error(), "was never hosted here and has no route") {
		t.Errorf("requeue while the agent is not hosted: got %v, want ErrConflict", err)
	}
	n.Restart(t, map[string]agent.Agent{"c": agent.Func(scripted)}, noBackoff)
	n.Requeue(row)
	n.Settle()
	n.MustBe("r", "idle", "1")
	if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", "1"); err != nil || in.State != query.InputConsumed || in.Row != row {
		t.Errorf("%+v, %v", in, err)
	}
}

// A routing loop makes an input a dead letter. After a route is fixed, the requeued input is handed over, and the node that
// forwarded it earlier accepts it.
func TestRequeueAfterARoutingLoopIsFixed(t *testing.T) {
	t.Parallel()
	other := newNode(t, singleAgent(scripted), routed("b=n2")) // each node is named n1 and knows the other as n2
	other.Deliver(fromNode("n2", 1, 1, "b", "r", "x", "{}", inbox.MaxHops-1))
	other.Settle()
	other.Want("commands of the other node", other.Commands(), []string{"~node 1: b@n2 r x {} hops 8"})

	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	n.Deliver(fromNode("n2", 1, 1, "b", "r", "x", "{}", inbox.MaxHops))
	n.Settle()
	n.Want("inbox", n.Inbox(), []string{"x dead nowhere: was handed over 8 times; the nodes' routes form a loop"})
	n.Requeue(n.Row("r", "x"))
	n.Settle()
	n.Want("inbox", n.Inbox(), []string{"x handed-over nowhere: to node n2"})
	n.Want("commands", n.Commands(), []string{"~node 1: b@n2 r x {} hops 8"})

	other.Restart(t, map[string]agent.Agent{"b": agent.Func(scripted)}, noBackoff)
	if out := other.Deliver(fromNode("n2", 2, 1, "b", "r", "x", "{}", inbox.MaxHops)); out[0] != record.Stored {
		t.Errorf("after the route is fixed: got outcome %s, want stored", out)
	}
	other.Settle()
	other.MustBe("r", "idle", "1")
}

// A requeued input without a run does not overtake earlier unassigned inputs.
func TestRequeueDoesNotOvertakeUnassignedInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for i, outcome := range []any{"dead", nil, "dead"} {
		n.Exec(`INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, reason, data)
			VALUES ('d', ?1, 'a', ?2, 't', 'cli', 1, ?3, iif(?4 IS NULL, NULL, 1), ?4, iif(?4 IS NULL, NULL, 'x'), x'7b7d')`,
			[]string{"other", "r", "r"}[i], fmt.Sprint(i), i+1, outcome)
	}
	n.Requeue(1, 3)
	n.Want("inbox", n.Inbox(), []string{"0 pending here", "1 pending nowhere", "2 pending nowhere"})
	n.Settle()
	if got := strings.Join(append(n.StepInputs("r"), n.StepInputs("other")...), " "); got != "1 2 0" {
		t.Errorf("steps consumed %s, want 1 2 0", got)
	}
}

// After the deduplication window, an ID can be reused. It then belongs to the new input, even if the content is the same.
func TestRequeueRejectsAReusedID(t *testing.T) {
	t.Parallel()
	m := failByID{"x": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	n.Send("a", "r", "x", "{}")
	n.Settle()
	clear(m)
	n.Exec("DELETE FROM seen") // simulate the end of the deduplication window
	n.Send("a", "r", "x", "{}")
	n.Settle()
	_, err := admin.Requeue(t.Context(), n.Store(), admin.Selection{Tenant: "d", Rows: []int64{1}}, "")
	if !errors.Is(err, executor.ErrConflict) || !strings.Contains(err.Error(), "belongs to another input") {
		t.Errorf("requeue: %v", err)
	}
	n.Settle()
	if got := strings.Join(n.StepInputs("r"), " "); got != "x" {
		t.Errorf("steps consumed %s, want x", got)
	}
}

// queuedContext is a context that signals when the write unit submitted with it is in the writer's queue.
type queuedContext struct {
	context.Context
	asked atomic.Int64
	yes   chan struct{}
}

func (q *queuedContext) Done() <-chan struct{} {
	if q.asked.Add(1) == 2 { // the first call precedes queuing, and the second follows it
		close(q.yes)
	}
	return q.Context.Done()
}

// A write unit runs again when another unit in its group fails. Its result must reflect only the last execution.
func TestRequeueReportsOnceWhenItsWriteUnitIsRerun(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Terminal, "2": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	n.Send("a", "r", "1", "{}")
	n.Send("a", "r", "2", "{}")
	n.Settle()
	requeued := 0
	n.BeforeStatement = func(query string) error { // only the writer calls it
		if strings.HasPrefix(query, "UPDATE inbox SET run = ?2") {
			requeued++
		}
		return nil
	}
	holds, free := make(chan struct{}), make(chan struct{})
	broken, done := errors.New("broken"), make(chan error, 2)
	go func() {
		done <- n.Store().Write(context.Background(), func(context.Context, *sqlite.Tx) error { close(holds); <-free; return nil })
	}()
	testkit.Receive(t, "the first write unit blocks the writer", holds)
	var list []admin.Handled
	requeue := &queuedContext{Context: context.Background(), yes: make(chan struct{})}
	neighbour := &queuedContext{Context: context.Background(), yes: make(chan struct{})}
	answer := make(chan error, 1)
	go func() {
		var err error
		list, err = admin.Requeue(requeue, n.Store(), admin.Selection{Tenant: "d", Rows: []int64{n.Row("r", "1"), n.Row("r", "2")}}, "")
		answer <- err
	}()
	testkit.Receive(t, "the requeue is in the queue", requeue.yes)
	go func() {
		done <- n.Store().Write(neighbour, func(context.Context, *sqlite.Tx) error { return broken })
	}()
	testkit.Receive(t, "the failing write unit is in the queue", neighbour.yes)
	close(free)
	if err := testkit.Receive(t, "the requeue returns", answer); err != nil || len(list) != 2 || list[0].ID != "1" || list[1].ID != "2" {
		t.Errorf("%+v, %v", list, err)
	}
	if err := errors.Join(testkit.Receive(t, "one write unit returns", done),
		testkit.Receive(t, "the other write unit returns", done)); !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of the failing write unit", err)
	}
	if requeued != 4 {
		t.Errorf("the requeue statement ran %d times, want 4 (twice for each input)", requeued)
	}
	n.WantAudit(t, fmt.Sprintf("requeue d/r input %d 1 ", n.Row("r", "1")), fmt.Sprintf("requeue d/r input %d 2 ", n.Row("r", "2")))
}

// A selection across all tenants is also handled in batches. Each dead letter is handled once, ordered by tenant and then by
// arrival.
func TestDeadLettersOfAllTenantsAreHandledOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const many = 2*batchSize + 50
	n.Exec(`WITH RECURSIVE k (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM k WHERE i + 1 < ?)
		INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, reason, data)
		SELECT substr('edf', i % 3 + 1, 1), 'r', 'a', i, 't', 'cli', 1, 1, 1, 'dead', 'x', x'7b7d' FROM k`, many)
	list, err := admin.Drop(t.Context(), n.Store(), admin.Selection{All: true}, "")
	if err != nil || len(list) != many {
		t.Fatalf("%d dropped, %v", len(list), err)
	}
	for i, h := range list[1:] {
		if before := list[i]; h.Tenant < before.Tenant || h.Tenant == before.Tenant && h.Row <= before.Row {
			t.Fatalf("out of order: %+v comes after %+v", h, before)
		}
	}
	n.WantValue("SELECT count(*) FROM inbox WHERE outcome = 'dead'", "0")
}

// An input that is requeued ahead of an input awaiting a retry does not inherit that input's attempts.
func TestRequeueAheadOfARetryingInput(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Terminal, "2": agent.Retryable}
	n := newFailingNode(t, m, executor.Options{BackoffMin: time.Hour, BackoffMax: time.Hour})
	n.Send("a", "r", "1", "{}")
	n.Send("a", "r", "2", "{}")
	n.Settle()
	n.MustBe("r", "waiting", "")
	clear(m)
	n.Requeue(n.Row("r", "1"))
	if d := n.Show("r"); d.Attempts != 0 || d.Status != "ready" {
		t.Errorf("%+v", d.RunInfo)
	}
	n.Settle()
	if got := strings.Join(n.StepInputs("r"), " "); got != "1 2" {
		t.Errorf("steps consumed %s, want 1 2", got)
	}
}

func TestBulkRequeueAndDropSpanBatches(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const many = 2*batchSize + 5
	n.SendMany(many, 3)
	n.Exec("UPDATE inbox SET ended_us = 1, outcome = 'dead', reason = 'x'")
	list, err := admin.Drop(t.Context(), n.Store(), admin.Selection{Tenant: "d", Run: "r1"}, "")
	if err != nil || len(list) != many/3 {
		t.Fatalf("%d dropped, %v", len(list), err)
	}
	list, err = admin.Requeue(t.Context(), n.Store(), admin.Selection{All: true}, "")
	if err != nil || len(list) != many-many/3 {
		t.Fatalf("%d requeued, %v", len(list), err)
	}
	n.Settle()
	n.WantValue("SELECT count(*) FROM checkpoint WHERE step > 0", fmt.Sprint(many-many/3))
}
