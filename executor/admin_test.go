package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// adminBatchSize is the number of dead letters that package admin handles in one transaction.
// TestKilledRequeueAndDropHandleEachDeadLetterOnce checks where the transactions end.
const adminBatchSize = 200

// failByID behaves like scripted, but fails each input whose ID is in the map, with the mapped code.
type failByID map[string]agent.Code

func (m failByID) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input != nil && m[s.Input.ID] != "" {
		return agent.Effects{}, &agent.Error{Code: m[s.Input.ID], Message: "no " + s.Input.ID}
	}
	return scripted(ctx, s)
}

func newFailingNode(t *testing.T, m failByID, o Options) *node {
	t.Helper()
	return newNode(t, map[string]agent.Agent{"a": m, "b": agent.Func(scripted)}, o)
}

// row returns the newest inbox row of an input.
func (n *node) row(run, id string) int64 {
	n.t.Helper()
	row, err := strconv.ParseInt(n.value("SELECT max(id) FROM inbox WHERE run_name = ? AND input_id = ?", run, id), 10, 64)
	if err != nil {
		n.t.Fatalf("run %s has no input %s: %v", run, id, err)
	}
	return row
}

func (n *node) requeue(rows ...int64) []admin.Handled {
	n.t.Helper()
	list, err := admin.Requeue(context.Background(), n.store, admin.Selection{Tenant: "d", Rows: rows}, "")
	if err != nil {
		n.t.Fatalf("requeue %v: %v", rows, err)
	}
	return list
}

func (n *node) drop(rows ...int64) {
	n.t.Helper()
	if _, err := admin.Drop(context.Background(), n.store, admin.Selection{Tenant: "d", Rows: rows}, ""); err != nil {
		n.t.Fatalf("drop %v: %v", rows, err)
	}
}

// inputs lists the IDs and states of all inputs of a run.
func (n *node) inputs(run string) string {
	n.t.Helper()
	list, more, err := query.Inputs(context.Background(), n.store, query.InputFilter{Tenant: "d", Run: run, States: query.InputStates, Limit: 100})
	if err != nil || more {
		n.t.Fatalf("inputs of %s: more %t, %v", run, more, err)
	}
	var out []string
	for _, in := range list {
		out = append(out, in.ID+" "+in.State)
	}
	return strings.Join(out, ", ")
}

func (n *node) wantAudit(t *testing.T, want ...string) {
	t.Helper()
	if got := n.value("SELECT group_concat(action || ' ' || subject || ' ' || COALESCE(detail, ''), ', ') FROM (SELECT * FROM audit ORDER BY id)"); got != strings.Join(want, ", ") {
		t.Errorf("audit: %s, want %s", got, strings.Join(want, ", "))
	}
}

func TestRequeuedInputKeepsIDAndOrder(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Terminal, "2": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	for _, id := range []string{"1", "2"} {
		n.send("a", "r", id, "{}")
	}
	n.settle()
	if got := n.inputs("r"); got != "1 dead, 2 dead" {
		t.Fatalf("inputs: %s", got)
	}
	clear(m)
	n.send("a", "r", "3", "{}")
	one, two := n.row("r", "1"), n.row("r", "2")
	n.requeue(two)
	if out := n.send("a", "r", "2", "{}"); !out.Duplicate {
		t.Error("the ID of a requeued input was not reported as a duplicate")
	}
	n.requeue(one)
	if got := n.inputs("r"); got != "1 pending, 2 pending, 3 pending" {
		t.Errorf("inputs: %s", got)
	}
	n.settle()
	if got := strings.Join(n.stepInputs("r"), " "); got != "1 2 3" {
		t.Errorf("steps consumed %s, want 1 2 3", got)
	}
	n.wantAudit(t, fmt.Sprintf("requeue d/r input %d 2 ", two), fmt.Sprintf("requeue d/r input %d 1 ", one))
	if out := n.send("a", "r", "1", "{}"); !out.Duplicate {
		t.Error("the ID of a consumed input was not reported as a duplicate")
	}

	// These are outside inputs, so a rewind does not redeliver them and their IDs stay in use.
	n.rewind("r", 1)
	n.settle()
	if got := n.inputs("r"); got != "1 consumed, 2 consumed, 3 consumed" {
		t.Errorf("after a rewind: %s", got)
	}
}

// A requeued command from a kept step is pending again, like any other, when a rewind abandons the step that consumed it.
func TestRequeuedCommandIsRewoundWithItsSteps(t *testing.T) {
	t.Parallel()
	m := failByID{}
	n := newFailingNode(t, m, noBackoff)
	n.send("a", "r", "1", `{"commands": [{"type": "t", "id": "c", "data": {}}]}`)
	id := validate.CommandIDPrefix + "n1/d/r/c"
	m[id] = agent.Terminal
	n.settle()
	clear(m)
	n.requeue(n.row("r", id))
	n.settle()
	n.rewind("r", 1)
	if got := n.inputs("r"); got != "1 consumed, "+id+" pending" {
		t.Errorf("inputs after a rewind that keeps the step that created the command: %s", got)
	}
	n.settle()
	n.rewind("r", 0)
	if got := n.inputs("r"); got != "1 consumed, "+id+" consumed" || n.value("SELECT count(*) FROM seen WHERE input_id = ?", id) != "0" {
		t.Errorf("inputs after a rewind that abandons the step that created the command: %s", got)
	}
}

func TestRequeueResetsAttempts(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Retryable}
	o := noBackoff
	o.MaxAttempts, o.DeadLetter = 3, true
	n := newFailingNode(t, m, o)
	n.send("a", "r", "1", "{}")
	n.settle()
	row := n.row("r", "1")
	n.requeue(row)
	in, err := query.ReadInput(t.Context(), n.store, row)
	if err != nil || in.Attempts != 0 || in.LastError != "" || in.Reason != "" || in.NextUS != 0 || in.State != query.InputPending {
		t.Errorf("%+v, %v", in, err)
	}
	n.settle()
	if in, err = query.ReadInput(t.Context(), n.store, row); err != nil || in.Attempts != 3 || in.State != query.InputDead || !strings.Contains(in.Reason, "no 1") {
		t.Errorf("%+v, %v", in, err)
	}
}

// A requeued input loses an expiry that has passed. Otherwise it would expire again immediately.
func TestRequeuedInputDoesNotExpireAgain(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", "{}")
	n.exec("UPDATE inbox SET expires_us = 1")
	n.settle()
	if got := n.inputs("r"); got != "1 dead" {
		t.Fatalf("inputs: %s", got)
	}
	if list := n.requeue(n.row("r", "1")); !list[0].NoExpiry {
		t.Errorf("%+v", list)
	}
	n.settle()
	n.mustBe("r", "idle", "1")
}

func TestRequeueRejectsUndeliverableInputs(t *testing.T) {
	t.Parallel()
	m := failByID{"dead": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	for _, run := range []string{"over", "gone", "r"} {
		n.send("a", run, "dead", "{}")
	}
	n.settle()
	n.send("a", "over", "end", `{"next": "done"}`)
	n.send("a", "gone", "end", `{"next": "fail"}`)
	// Commands that their runs must reject: one reuses an ID for other content, and one names the wrong agent.
	n.send("a", "r", "x1", `{"commands": [{"run": "r2", "type": "t", "id": "c", "data": {}}]}`)
	n.settle()
	n.rewind("r2", 0) // the consumed input keeps its ID
	n.send("a", "r", "x2", `{"commands": [{"run": "r2", "type": "t", "id": "c", "data": {"next": "wait"}}, {"agent": "b", "run": "r2", "type": "t", "id": "d", "data": {}}]}`)
	n.settle()
	m["stuck"] = agent.Retryable
	n.send("a", "p", "stuck", "{}")
	n.settle()
	n.send("a", "r", "later", "{}")
	if _, err := Receive(t.Context(), n.store, []ingress.Inbound{
		{Tenant: "d", Agent: "a", Run: "r", Type: ingress.TypeRaw, Source: "mqtt:x", Data: []byte(`{"fine": true}`), Fault: "is no CloudEvent"},
		{Tenant: "d", Agent: "a", Run: "r", ID: "pr:x", Type: "t", Source: "mqtt:x", Data: []byte(`{}`)},
	}); err != nil {
		t.Fatal(err)
	}
	before := dump(t, n.store, false)
	for _, c := range []struct {
		row  int64
		is   error
		want string
	}{
		{n.row("over", "dead"), ErrConflict, "run over is done and accepts no input"},
		{n.row("gone", "dead"), ErrConflict, "run gone is failed and accepts no input"},
		{n.row("over", "end"), ErrConflict, "is consumed, not dead"},
		{n.row("r", "later"), ErrConflict, "is pending, not dead"},
		{n.row("p", "stuck"), ErrConflict, "run p is paused at it"},
		{n.row("r2", validate.CommandIDPrefix+"n1/d/r/c"), ErrConflict, "belongs to another input of run r2"},
		{n.row("r2", validate.CommandIDPrefix+"n1/d/r/d"), ErrConflict, "is for agent b, but run r2 belongs to agent a"},
		{n.row("r", ""), ErrConflict, "is malformed and cannot be delivered to an agent: is no CloudEvent"},
		{n.row("r", "pr:x"), ErrConflict, "is malformed and cannot be delivered to an agent: id: "},
		{1 << 40, ErrNotFound, "there is no input 1099511627776"},
	} {
		if _, err := admin.Requeue(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{n.row("r", "dead"), c.row}}, ""); !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("row %d: %v, want %q", c.row, err, c.want)
		}
	}
	if _, err := admin.Requeue(t.Context(), n.store, admin.Selection{Tenant: "e", Rows: []int64{n.row("r", "dead")}}, ""); !errors.Is(err, ErrNotFound) {
		t.Errorf("requeue for another tenant: got %v, want ErrNotFound", err)
	}
	for _, which := range []admin.Selection{{}, {Tenant: "d"}} {
		if _, err := admin.Requeue(t.Context(), n.store, which, ""); !errors.Is(err, ErrInvalid) {
			t.Errorf("requeue of an empty selection: got %v, want ErrInvalid", err)
		}
		if _, err := admin.Drop(t.Context(), n.store, which, ""); !errors.Is(err, ErrInvalid) {
			t.Errorf("drop of an empty selection: got %v, want ErrInvalid", err)
		}
	}
	mustEqual(t, "after rejected requests", dump(t, n.store, false), before)

	// A bulk requeue skips the dead letters that cannot be requeued.
	clear(m)
	list, err := admin.Requeue(t.Context(), n.store, admin.Selection{Tenant: "d", All: true}, "")
	refused := 0
	for _, h := range list {
		if h.Refused != nil {
			refused++
		}
	}
	if err != nil || len(list) != 7 || refused != 6 {
		t.Errorf("requeue of all: got %+v, %v; want 7 results, 6 of them refused", list, err)
	}
	n.settle()
	if got := n.inputs("r"); !strings.Contains(got, "dead consumed") {
		t.Errorf("inputs: %s", got)
	}
}

// A dead letter for an unknown agent can be requeued once that agent is hosted.
func TestRequeueCreatesAMissingRun(t *testing.T) {
	t.Parallel()
	n := newFailingNode(t, failByID{}, noBackoff)
	in := []ingress.Inbound{{Tenant: "d", Agent: "c", Run: "r", ID: "1", Type: "t", Source: "mqtt:x", Data: []byte(`{}`)}}
	if out, err := Receive(t.Context(), n.store, in); err != nil || out[0] != record.DeadInput {
		t.Fatalf("%v, %v", out, err)
	}
	row := n.row("r", "1")
	if _, err := admin.Requeue(t.Context(), n.store, admin.Selection{Rows: []int64{row}}, ""); !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "was never hosted here and has no route") {
		t.Errorf("requeue while the agent is not hosted: got %v, want ErrConflict", err)
	}
	n.restart(t, map[string]agent.Agent{"c": agent.Func(scripted)}, noBackoff)
	n.requeue(row)
	n.settle()
	n.mustBe("r", "idle", "1")
	if in, err := query.FindInput(t.Context(), n.store, "d", "r", "1"); err != nil || in.State != query.InputConsumed || in.Row != row {
		t.Errorf("%+v, %v", in, err)
	}
}

// A routing loop makes an input a dead letter. After a route is fixed, the requeued input is handed over, and the node that
// forwarded it earlier accepts it.
func TestRequeueAfterARoutingLoopIsFixed(t *testing.T) {
	t.Parallel()
	other := newNode(t, singleAgent(scripted), routed("b=n2")) // each node is named n1 and knows the other as n2
	other.receive(fromNode("n2", 1, 1, "b", "r", "x", "{}", inbox.MaxHops-1))
	other.settle()
	other.want("commands of the other node", other.commands(), []string{"~node 1: b@n2 r x {} hops 8"})

	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	n.receive(fromNode("n2", 1, 1, "b", "r", "x", "{}", inbox.MaxHops))
	n.settle()
	n.want("inbox", n.inbox(), []string{"x dead nowhere: was handed over 8 times; the nodes' routes form a loop"})
	n.requeue(n.row("r", "x"))
	n.settle()
	n.want("inbox", n.inbox(), []string{"x handed-over nowhere: to node n2"})
	n.want("commands", n.commands(), []string{"~node 1: b@n2 r x {} hops 8"})

	other.restart(t, map[string]agent.Agent{"b": agent.Func(scripted)}, noBackoff)
	if out := other.receive(fromNode("n2", 2, 1, "b", "r", "x", "{}", inbox.MaxHops)); out[0] != record.Stored {
		t.Errorf("after the route is fixed: got outcome %s, want stored", out)
	}
	other.settle()
	other.mustBe("r", "idle", "1")
}

// A requeued input without a run does not overtake earlier unassigned inputs.
func TestRequeueDoesNotOvertakeUnassignedInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	for i, outcome := range []any{"dead", nil, "dead"} {
		n.exec(`INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, reason, data)
			VALUES ('d', ?1, 'a', ?2, 't', 'cli', 1, ?3, iif(?4 IS NULL, NULL, 1), ?4, iif(?4 IS NULL, NULL, 'x'), x'7b7d')`,
			[]string{"other", "r", "r"}[i], fmt.Sprint(i), i+1, outcome)
	}
	n.requeue(1, 3)
	n.want("inbox", n.inbox(), []string{"0 pending here", "1 pending nowhere", "2 pending nowhere"})
	n.settle()
	if got := strings.Join(append(n.stepInputs("r"), n.stepInputs("other")...), " "); got != "1 2 0" {
		t.Errorf("steps consumed %s, want 1 2 0", got)
	}
}

// After the deduplication window, an ID can be reused. It then belongs to the new input, even if the content is the same.
func TestRequeueRejectsAReusedID(t *testing.T) {
	t.Parallel()
	m := failByID{"x": agent.Terminal}
	n := newFailingNode(t, m, noBackoff)
	n.send("a", "r", "x", "{}")
	n.settle()
	clear(m)
	n.exec("DELETE FROM seen") // simulate the end of the deduplication window
	n.send("a", "r", "x", "{}")
	n.settle()
	_, err := admin.Requeue(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{1}}, "")
	if !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "belongs to another input") {
		t.Errorf("requeue: %v", err)
	}
	n.settle()
	if got := strings.Join(n.stepInputs("r"), " "); got != "x" {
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
	n.send("a", "r", "1", "{}")
	n.send("a", "r", "2", "{}")
	n.settle()
	requeued := 0
	n.before = func(query string) error { // only the writer calls it
		if strings.HasPrefix(query, "UPDATE inbox SET run = ?2") {
			requeued++
		}
		return nil
	}
	holds, free := make(chan struct{}), make(chan struct{})
	broken, done := errors.New("broken"), make(chan error, 2)
	go func() {
		done <- n.store.Write(context.Background(), func(context.Context, *sqlite.Tx) error { close(holds); <-free; return nil })
	}()
	testkit.Receive(t, "the first write unit blocks the writer", holds)
	var list []admin.Handled
	requeue := &queuedContext{Context: context.Background(), yes: make(chan struct{})}
	neighbour := &queuedContext{Context: context.Background(), yes: make(chan struct{})}
	answer := make(chan error, 1)
	go func() {
		var err error
		list, err = admin.Requeue(requeue, n.store, admin.Selection{Tenant: "d", Rows: []int64{n.row("r", "1"), n.row("r", "2")}}, "")
		answer <- err
	}()
	testkit.Receive(t, "the requeue is in the queue", requeue.yes)
	go func() {
		done <- n.store.Write(neighbour, func(context.Context, *sqlite.Tx) error { return broken })
	}()
	testkit.Receive(t, "the failing write unit is in the queue", neighbour.yes)
	close(free)
	if err := testkit.Receive(t, "the requeue returns", answer); err != nil || len(list) != 2 || list[0].ID != "1" || list[1].ID != "2" {
		t.Errorf("%+v, %v", list, err)
	}
	if err := errors.Join(testkit.Receive(t, "one write unit returns", done), testkit.Receive(t, "the other write unit returns", done)); !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of the failing write unit", err)
	}
	if requeued != 4 {
		t.Errorf("the requeue statement ran %d times, want 4 (twice for each input)", requeued)
	}
	n.wantAudit(t, fmt.Sprintf("requeue d/r input %d 1 ", n.row("r", "1")), fmt.Sprintf("requeue d/r input %d 2 ", n.row("r", "2")))
}

// A selection across all tenants is also handled in batches. Each dead letter is handled once, ordered by tenant and then by
// arrival.
func TestDeadLettersOfAllTenantsAreHandledOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const many = 2*adminBatchSize + 50
	n.exec(`WITH RECURSIVE k (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM k WHERE i + 1 < ?)
		INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, ended_us, outcome, reason, data)
		SELECT substr('edf', i % 3 + 1, 1), 'r', 'a', i, 't', 'cli', 1, 1, 1, 'dead', 'x', x'7b7d' FROM k`, many)
	list, err := admin.Drop(t.Context(), n.store, admin.Selection{All: true}, "")
	if err != nil || len(list) != many {
		t.Fatalf("%d dropped, %v", len(list), err)
	}
	for i, h := range list[1:] {
		if before := list[i]; h.Tenant < before.Tenant || h.Tenant == before.Tenant && h.Row <= before.Row {
			t.Fatalf("out of order: %+v comes after %+v", h, before)
		}
	}
	if got := n.value("SELECT count(*) FROM inbox WHERE outcome = 'dead'"); got != "0" {
		t.Errorf("%s dead letters are left, want 0", got)
	}
}

// An input that is requeued ahead of an input awaiting a retry does not inherit that input's attempts.
func TestRequeueAheadOfARetryingInput(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Terminal, "2": agent.Retryable}
	n := newFailingNode(t, m, Options{BackoffMin: time.Hour, BackoffMax: time.Hour})
	n.send("a", "r", "1", "{}")
	n.send("a", "r", "2", "{}")
	n.settle()
	n.mustBe("r", "waiting", "")
	clear(m)
	n.requeue(n.row("r", "1"))
	if d := n.show("r"); d.Attempts != 0 || d.Status != "ready" {
		t.Errorf("%+v", d.RunInfo)
	}
	n.settle()
	if got := strings.Join(n.stepInputs("r"), " "); got != "1 2" {
		t.Errorf("steps consumed %s, want 1 2", got)
	}
}

func TestBulkRequeueAndDropSpanBatches(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const many = 2*adminBatchSize + 5
	n.sendMany(many, 3)
	n.exec("UPDATE inbox SET ended_us = 1, outcome = 'dead', reason = 'x'")
	list, err := admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Run: "r1"}, "")
	if err != nil || len(list) != many/3 {
		t.Fatalf("%d dropped, %v", len(list), err)
	}
	list, err = admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, "")
	if err != nil || len(list) != many-many/3 {
		t.Fatalf("%d requeued, %v", len(list), err)
	}
	n.settle()
	if got := n.value("SELECT count(*) FROM checkpoint WHERE step > 0"); got != fmt.Sprint(many-many/3) {
		t.Errorf("got %s steps, want %d", got, many-many/3)
	}
}

func TestDroppedInputIsNeverDelivered(t *testing.T) {
	t.Parallel()
	m := failByID{"dead": agent.Terminal, "stuck": agent.Retryable}
	n := newFailingNode(t, m, noBackoff)
	for _, id := range []string{"0", "dead", "stuck", "next"} {
		n.send("a", "r", id, "{}")
	}
	n.settle()
	n.mustBe("r", "paused", "1")
	if got := n.inputs("r"); got != "0 consumed, dead dead, stuck paused, next pending" {
		t.Fatalf("inputs: %s", got)
	}
	if _, err := admin.Drop(t.Context(), n.store, admin.Selection{Rows: []int64{n.row("r", "next"), n.row("r", "0")}}, ""); !errors.Is(err, ErrConflict) {
		t.Errorf("drop of a consumed input: %v", err)
	}
	n.drop(n.row("r", "dead"))
	if _, err := admin.Drop(t.Context(), n.store, admin.Selection{Tenant: "d", Rows: []int64{n.row("r", "stuck")}}, "broken"); err != nil {
		t.Fatal(err)
	}
	n.drop(n.row("r", "stuck"))
	n.settle()
	n.mustBe("r", "idle", "2")
	if got := n.inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("inputs: %s", got)
	}
	if got := strings.Join(n.exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.paused, 3 postrider.run.resumed" {
		t.Errorf("records: %s", got)
	}
	n.wantAudit(t, fmt.Sprintf("drop d/r input %d dead by an operator; dead: agent says terminal: no dead", n.row("r", "dead")),
		fmt.Sprintf("drop d/r input %d stuck broken", n.row("r", "stuck")))
	for _, id := range []string{"dead", "stuck"} {
		if out := n.send("a", "r", id, "{}"); !out.Duplicate {
			t.Errorf("the ID of dropped input %s was not reported as a duplicate", id)
		}
		if in, err := query.FindInput(t.Context(), n.store, "d", "r", id); err != nil || in.State != query.InputDropped || in.Reason == "" {
			t.Errorf("%+v, %v", in, err)
		}
	}
	n.rewind("r", 0)
	n.settle()
	if got := n.inputs("r"); got != "0 consumed, dead dropped, stuck dropped, next consumed" {
		t.Errorf("after a rewind: %s", got)
	}
}

// A step in flight for a dropped input commits nothing, and its run continues with the next input.
func TestDropFencesTheStepInFlight(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", `{"events": [{"type": "e"}]}`)
	n.send("a", "r", "2", "{}")
	c, plan := n.claimAndPlan(t)
	other := n.openSecondStore(t)
	if _, err := admin.Drop(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{n.row("r", "1")}}, ""); err != nil {
		t.Fatal(err)
	}
	err := n.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := commitStep(ctx, tx, c, plan, false, 10)
		return err
	})
	if !errors.Is(err, history.ErrFenced) {
		t.Errorf("late commit: got %v, want ErrFenced", err)
	}
	if err := n.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		return failStep(ctx, tx, c, failure{reason: "x", status: "paused", attempts: 5})
	}); !errors.Is(err, history.ErrFenced) {
		t.Errorf("late failure: got %v, want ErrFenced", err)
	}
	n.settle()
	if got := n.inputs("r"); got != "1 dropped, 2 consumed" {
		t.Errorf("inputs: %s", got)
	}
	n.mustBe("r", "idle", "1")
}

// Dropping an input cancels the agent that is processing it, so the run does not wait for that step.
func TestDropCancelsTheAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked, told := make(chan string, 4), make(chan error, 1)
		n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			asked <- s.Input.ID
			if s.Input.ID == "1" {
				<-ctx.Done()
				told <- context.Cause(ctx)
				return agent.Effects{}, ctx.Err()
			}
			return scripted(ctx, s)
		}), Options{Poll: time.Millisecond, Grace: time.Millisecond})
		n.send("a", "r", "1", "{}")
		n.send("a", "r", "2", "{}")
		n.send("a", "busy", "3", "{}")
		n.start(t)
		for waits := map[string]bool{"1": true, "3": true}; len(waits) > 0; {
			delete(waits, testkit.Receive(t, "the agent is invoked for both runs", asked))
		}
		if _, err := admin.Drop(t.Context(), n.openSecondStore(t), admin.Selection{Tenant: "d", Rows: []int64{n.row("r", "1")}}, ""); err != nil {
			t.Fatal(err)
		}
		if err := testkit.Receive(t, "the step is cancelled", told); !errors.Is(err, errRewound) {
			t.Errorf("got cancellation cause %v, want errRewound", err)
		}
		if id := testkit.Receive(t, "the agent is invoked for the next input", asked); id != "2" {
			t.Errorf("got next input %s, want 2", id)
		}
		testkit.Eventually(t, "the next input is consumed", func() bool { return n.inputs("r") == "1 dropped, 2 consumed" })
		if d := n.show("r"); d.Attempts != 0 {
			t.Errorf("got %d failed attempts, want 0", d.Attempts)
		}
	})
}

func TestResumeContinuesAPausedRun(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Retryable}
	o := noBackoff
	o.MaxContinue = 3
	n := newFailingNode(t, m, o)
	n.send("a", "r", "1", "{}")
	n.send("a", "r", "2", "{}")
	n.send("a", "c", "1", "{}")
	delete(m, "1")
	n.settle()
	m["1"] = agent.Retryable
	n.send("a", "p", "1", "{}")
	n.settle()
	n.mustBe("p", "paused", "")
	out, err := admin.Resume(t.Context(), n.store, "d", "p", "mended")
	if err != nil || out.Was != "paused" || out.Step != 0 || out.LSN != 3 {
		t.Fatalf("%+v, %v", out, err)
	}
	if _, err := admin.Resume(t.Context(), n.store, "d", "p", ""); !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "run p is ready, not paused") {
		t.Errorf("second resume: got %v, want ErrConflict", err)
	}
	if in, err := query.FindInput(t.Context(), n.store, "d", "p", "1"); err != nil || in.Attempts != 0 || in.State != query.InputPending {
		t.Errorf("%+v, %v", in, err)
	}
	n.settle() // uses up all attempts again
	if d := n.show("p"); d.Status != "paused" || d.Attempts != 5 {
		t.Errorf("%+v", d.RunInfo)
	}
	clear(m)
	if _, err := admin.Resume(t.Context(), n.store, "d", "p", ""); err != nil {
		t.Fatal(err)
	}
	n.settle()
	n.mustBe("p", "idle", "1")
	if got := n.value("SELECT group_concat(CAST(data AS TEXT)) FROM outbox WHERE type = ?", record.TypeRunResumed); got != `{"reason":"mended"},{"reason":"by an operator"}` {
		t.Errorf("events: %s", got)
	}
	n.wantAudit(t, "resume d/p mended", "resume d/p by an operator")
	n.rewind("p", 0)
	n.settle()
	n.mustBe("p", "idle", "null")
}

// Resume resets the count of steps without input.
func TestResumeAfterTooManyContinues(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxContinue = 3
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		e, err := scripted(ctx, s)
		if e.Next = agent.Continue; s.Number >= 5 {
			e.Next = agent.Wait
		}
		return e, err
	}), o)
	n.send("a", "r", "1", "{}")
	n.settle()
	n.mustBe("r", "paused", "3")
	if _, err := admin.Resume(t.Context(), n.store, "d", "r", ""); err != nil {
		t.Fatal(err)
	}
	n.settle()
	n.mustBe("r", "idle", "5")
}

func TestReopenedRunAcceptsInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "f", "1", `{"next": "fail"}`)
	n.send("a", "r", "1", "{}")
	n.send("a", "r", "2", `{"next": "done", "commands": [{"type": "t", "id": "c", "data": {}}]}`)
	n.send("a", "r", "3", "{}")
	n.settle()
	n.mustBe("r", "done", "2")
	command := validate.CommandIDPrefix + "n1/d/r/c"
	if got := n.inputs("r"); got != "1 consumed, 2 consumed, 3 pending, "+command+" dead" {
		t.Fatalf("inputs: %s", got)
	}
	if in, err := query.FindInput(t.Context(), n.store, "d", "r", "3"); err != nil || in.Reason != "its run is done" {
		t.Errorf("%+v, %v", in, err)
	}
	out, err := admin.Reopen(t.Context(), n.store, "d", "r", "not yet")
	if err != nil || out.Was != "done" || out.Step != 2 {
		t.Fatalf("%+v, %v", out, err)
	}
	if _, err := admin.Reopen(t.Context(), n.store, "d", "r", ""); !errors.Is(err, ErrConflict) || !strings.Contains(err.Error(), "run r is ready, not done") {
		t.Errorf("second reopen: got %v, want ErrConflict", err)
	}
	if _, err := admin.Reopen(t.Context(), n.store, "d", "f", ""); err != nil {
		t.Errorf("reopen of a failed run: %v", err)
	}
	n.requeue(n.row("r", command))
	n.send("a", "r", "4", "{}")
	n.settle()
	if got := strings.Join(n.stepInputs("r"), " "); got != "1 2 3 "+command+" 4" {
		t.Errorf("steps consumed %s, want all inputs in order of arrival", got)
	}
	n.mustBe("r", "idle", "5")
	n.mustBe("f", "idle", "1")
	if got := strings.Join(n.exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.done, 3 postrider.run.resumed" {
		t.Errorf("records: %s", got)
	}
	if got := n.value("SELECT CAST(data AS TEXT) FROM outbox WHERE type = ?", record.TypeRunResumed); got != `{"reason":"reopened: not yet"}` {
		t.Errorf("event: %s", got)
	}

	// After a rewind to a later step, the run continues. After a rewind to the step that ended it, the run has ended again
	// and can be reopened again.
	n.rewind("r", 4)
	n.settle()
	n.mustBe("r", "idle", "4")
	n.rewind("r", 2)
	n.mustBe("r", "done", "2")
	if got := n.inputs("r"); got != "1 consumed, 2 consumed, 3 consumed, "+command+" pending, 4 consumed" {
		t.Errorf("inputs: %s", got)
	}
	if _, err := admin.Reopen(t.Context(), n.store, "d", "r", ""); err != nil {
		t.Fatal(err)
	}
	n.settle()
	n.mustBe("r", "idle", "3")
	n.rewind("r", 1)
	n.settle()
	n.mustBe("r", "idle", "1")
}

func TestResumeAndReopenRejectInvalidRequests(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", "{}")
	n.settle()
	n.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := history.NodeHead(ctx, tx, "d")
		return err
	})
	before := dump(t, n.store, false)
	for name, do := range map[string]func(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (admin.Resumed, error){"resume": admin.Resume, "reopen": admin.Reopen} {
		for _, c := range []struct {
			tenant, run, reason string
			is                  error
			want                string
		}{
			{"d", "nobody", "", ErrNotFound, "tenant d has no run nobody"},
			{"e", "r", "", ErrNotFound, "tenant e has no run r"},
			{"d", record.NodeRun, "", ErrNotFound, "has no run ~node"},
			{"d", "r", "", ErrConflict, "run r is idle, not "},
			{"d", "r", "a\nb", ErrInvalid, "invalid reason"},
		} {
			if _, err := do(t.Context(), n.store, c.tenant, c.run, c.reason); !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s %+v: %v", name, c, err)
			}
		}
	}
	mustEqual(t, "after rejected requests", dump(t, n.store, false), before)
}

// Operator actions do not treat the reserved run ~node as a run.
func TestReservedNodeRunIsHidden(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", "{}")
	n.settle()
	n.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := history.NodeHead(ctx, tx, "d")
		return err
	})
	list, err := query.Runs(t.Context(), n.store, "", "", "", 10)
	if err != nil || len(list) != 1 {
		t.Errorf("runs: %+v, %v", list, err)
	}
	for _, prefix := range []string{"", "~", "~n"} {
		names, err := query.RunNames(t.Context(), n.store, "d", "", prefix, 10)
		if err != nil || slices.Contains(names, record.NodeRun) {
			t.Errorf("names with %q: %v, %v", prefix, names, err)
		}
	}
	var at query.TailCursor
	for name, do := range map[string]func() error{
		"show":  func() error { _, err := query.Show(t.Context(), n.store, "d", record.NodeRun); return err },
		"steps": func() error { _, err := query.Steps(t.Context(), n.store, "d", record.NodeRun, 0, 1); return err },
		"chain": func() error { _, err := query.Chain(t.Context(), n.store, "d", record.NodeRun, 1); return err },
		"tail": func() error {
			_, err := query.Tail(t.Context(), n.store, "d", record.NodeRun, &at, 1, false)
			return err
		},
		"from": func() error { _, err := query.TailFrom(t.Context(), n.store, "d", record.NodeRun, 1); return err },
		"rewind": func() error {
			_, err := admin.Rewind(t.Context(), n.store, "d", record.NodeRun, 0, "")
			return err
		},
		"find": func() error { _, err := query.FindInput(t.Context(), n.store, "d", record.NodeRun, "1"); return err },
	} {
		if err := do(); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: %v, want ErrNotFound", name, err)
		}
	}
}

// An operator acts from another process while the node runs. With any timing, each input is consumed once or dropped, and
// each run's steps stay consistent.
func TestOperatorActionsOnARunningNode(t *testing.T) {
	t.Parallel()
	var tries atomic.Int64
	o := noBackoff
	o.MaxAttempts, o.Poll = 2, 5*time.Millisecond
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch i := tries.Add(1); {
		case i%3 == 0:
			return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "no"}
		case i%2 == 0:
			return agent.Effects{}, errors.New("not now")
		}
		return scripted(ctx, s)
	}), o)
	const runs, each = 5, 12
	for i := range runs * each {
		n.send("a", fmt.Sprint("r", i%runs), fmt.Sprint(i), "{}")
	}
	stop := n.start(t)
	other := n.openSecondStore(t)
	r := rand.New(rand.NewPCG(1, 2))
	testkit.Eventually(t, "all inputs are consumed or dropped", func() bool {
		list, _, err := query.Inputs(t.Context(), other, query.InputFilter{Tenant: "d", States: append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), Limit: 1000})
		if err != nil {
			t.Fatalf("%v", err)
		}
		for _, in := range list {
			var err error
			switch {
			case r.IntN(12) == 0:
				_, err = admin.Drop(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{in.Row}}, "")
			case in.State == query.InputDead:
				_, err = admin.Requeue(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{in.Row}}, "")
			case in.State == query.InputPaused:
				_, err = admin.Resume(t.Context(), other, "d", in.Run, "")
			}
			if err != nil && !errors.Is(err, ErrConflict) { // a conflict means that the node was faster
				t.Fatalf("input %d: %v", in.Row, err)
			}
		}
		// A run whose input was dropped stays ready until the node finds that it has no work.
		return len(list) == 0 && n.value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0"
	})
	stop()
	consumed, dropped := n.value("SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL AND ended_us IS NULL"), n.value("SELECT count(*) FROM inbox WHERE outcome = 'dropped' AND consumed_branch IS NULL")
	steps := n.value("SELECT count(*) FROM checkpoint c JOIN inbox i ON i.id = c.input AND i.consumed_branch = c.branch AND i.consumed_step = c.step")
	if all := n.value("SELECT count(*) FROM checkpoint WHERE step > 0"); steps != consumed || all != consumed ||
		n.value("SELECT ? + ?", consumed, dropped) != fmt.Sprint(runs*each) || dropped == "0" || consumed == "0" {
		t.Errorf("got %s consumed and %s dropped of %d inputs; %s of %s steps match a consumed input", consumed, dropped, runs*each, steps, all)
	}
	for i := range runs {
		run := fmt.Sprint("r", i)
		if d := n.show(run); d.Status != "idle" || d.Step > 0 && string(d.State) != fmt.Sprint(d.Step) {
			t.Errorf("run %s is %s at step %d with state %s", run, d.Status, d.Step, d.State)
		}
	}
}
