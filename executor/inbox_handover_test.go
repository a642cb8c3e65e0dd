package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/internal/errcode"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

func TestInputRouting(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		agents  []string // hosted now; a was hosted before
		routes  []string
		steps   bool // run r of agent a has a step here
		waiting bool // run r has a pending input but no step
		to      string
		want    []string // commands
		inbox   []string
		err     error
	}{
		"hosted":                             {agents: []string{"a"}, to: "a", inbox: []string{"x consumed here"}},
		"hosted, with a route":               {agents: []string{"a"}, routes: []string{"a=n2"}, to: "a", inbox: []string{"x consumed here"}},
		"addressed to this node":             {agents: []string{"a"}, routes: []string{"a=n2"}, to: "a@n1", inbox: []string{"x consumed here"}},
		"addressed to another node":          {agents: []string{"a"}, to: "a@n2", want: []string{"~node 1: a@n2 r x {} hops 1"}, inbox: []string{"x handed-over nowhere: to node n2"}},
		"unknown agent, addressed to a node": {to: "b@n2", want: []string{"~node 1: b@n2 r x {} hops 1"}, inbox: []string{"x handed-over nowhere: to node n2"}},
		"unhosted, routed":                   {routes: []string{"a=n2"}, to: "a", want: []string{"~node 1: a@n2 r x {} hops 1"}, inbox: []string{"x handed-over nowhere: to node n2"}},
		"unhosted, routed to this node":      {routes: []string{"a=n1"}, to: "a", inbox: []string{"x pending here"}},
		"unhosted, no route":                 {to: "a", inbox: []string{"x pending here"}},
		"unhosted, routed, run has a step":   {routes: []string{"a=n2"}, steps: true, to: "a", inbox: []string{"first consumed here", "x pending here"}},
		"unhosted, routed, run has no step": {routes: []string{"a=n2"}, waiting: true, to: "a",
			want:  []string{"~node 1: a@n2 r first {} hops 1", "~node 2: a@n2 r x {} hops 1"},
			inbox: []string{"first handed-over nowhere: to node n2", "x handed-over nowhere: to node n2"}},
		"unknown agent, routed": {routes: []string{"b=n2"}, to: "b", want: []string{"~node 1: b@n2 r x {} hops 1"}, inbox: []string{"x handed-over nowhere: to node n2"}},
		"unknown agent":         {to: "b", err: ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			if c.steps || c.waiting {
				n.Send("a", "r", "first", "{}")
			}
			if c.steps {
				n.settle()
			}
			now := map[string]agent.Agent{"other": agent.Func(scripted)}
			for _, a := range c.agents {
				now[a] = agent.Func(scripted)
			}
			n.restart(t, now, routed(c.routes...))
			if _, err := n.TrySend(c.to, "r", "x", "{}"); !errors.Is(err, c.err) {
				t.Fatalf("send: %v, want %v", err, c.err)
			}
			n.settle()
			n.Want("commands", n.Commands(), c.want)
			n.Want("inbox", n.Inbox(), c.inbox)
		})
	}
}

// Inputs for an agent that is no longer hosted are processed when it is hosted again.
func TestUnhostedRunsWaitForTheirAgent(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 1, 1)
	n.restart(t, map[string]agent.Agent{"b": agent.Func(scripted)}, routed("a=n2"))
	n.Send("a", "r", "x", "{}")
	n.settle()
	n.MustBe("r", "unhosted", "1")
	n.restart(t, singleAgent(scripted), routed("a=n2"))
	n.settle()
	n.MustBe("r", "idle", "2")
	n.Want("commands", n.Commands(), nil)
}

// An input keeps its ID on every path. If it was handed over and returns because its agent is hosted here again, it is
// processed once.
func TestReturnedHandOverIsProcessedOnce(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.restart(t, map[string]agent.Agent{}, routed("a=n2"))
	n.Send("a", "r", "x", "{}")
	n.settle()
	n.Want("commands", n.Commands(), []string{"~node 1: a@n2 r x {} hops 1"})
	if out := n.Send("a", "r", "x", "{}"); !out.Duplicate {
		t.Error("the ID of a handed-over input was not reported as a duplicate")
	}
	n.restart(t, singleAgent(scripted), routed("a=n2"))
	if out := n.Deliver(fromNode("n2", 1, 1, "a", "r", "x", "{}", 2)); out[0] != record.Stored {
		t.Errorf("got outcome %s, want stored", out[0])
	}
	// Duplicates: the same record, another record from that node, and the original sender's copy.
	if out := n.Deliver(fromNode("n2", 1, 1, "a", "r", "x", "{}", 2), fromNode("n2", 1, 2, "a", "r", "x", "{}", 2), fromNode("n3", 1, 1, "a", "r", "x", "{}", 0)); !slices.Equal(out,
		[]record.Outcome{record.Duplicate, record.Duplicate, record.Duplicate}) {
		t.Errorf("got outcomes %s, want 3 duplicates", out)
	}
	if out := n.Send("a", "r", "x", "{}"); !out.Duplicate {
		t.Error("the ID of the returned input was not reported as a duplicate")
	}
	n.settle()
	n.MustBe("r", "idle", "1")
}

func TestHopsAreBounded(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("a=n2"))
	n.Deliver(fromNode("n2", 1, 1, "a", "r", "seven", "{}", 7), fromNode("n2", 1, 2, "a", "r", "eight", "{}", 8), fromNode("n2", 1, 3, "a", "r", "nine", "{}", 9))
	n.settle()
	n.Want("commands", n.Commands(), []string{"~node 1: a@n2 r seven {} hops 8"})
	n.Want("inbox", n.Inbox(), []string{"seven handed-over nowhere: to node n2",
		"eight dead nowhere: was handed over 8 times; the nodes' routes form a loop", "nine dead nowhere: hops: 9 is not in 0 to 8"})
}

func TestUndeliverableHandOverIsADeadLetter(t *testing.T) {
	t.Parallel()
	o := routed("a=n2")
	o.MaxRecord = 100
	n := newNode(t, map[string]agent.Agent{}, o)
	late := fromNode("n3", 1, 1, "a", "r", "late", "{}", 1)
	late.Expires = time.Now().Add(-time.Minute).UnixMicro()
	n.Deliver(late)
	large := `"` + strings.Repeat("x", 99) + `"`
	var field *FieldError
	if _, err := n.TrySend("a", "r", "large", large); !errors.As(err, &field) || field.Field != "data" || !strings.Contains(err.Error(), "at most 100 can be sent to another node "+errcode.MaxRecord.Advice()) {
		t.Errorf("oversized input: got %v, want a FieldError for data", err)
	}
	n.Deliver(mqttInput("a", "r", "large", large))
	n.Send("a", "r", "fits", `"`+strings.Repeat("x", 98)+`"`)
	n.Exec("UPDATE inbox SET data = CAST(? AS BLOB) WHERE input_id = 'fits'", large) // as if it was stored under a higher limit
	n.settle()
	n.Want("inbox", n.Inbox(), []string{"late dead nowhere: expired before it was handed over", "large dead nowhere: invalid data: has 101 bytes; at most 100 can be sent to another node " + errcode.MaxRecord.Advice(),
		"fits dead nowhere: has 101 bytes; at most 100 can be sent to another node " + errcode.MaxRecord.Advice()})
}

// A fault before any statement leaves the input in exactly one of the inbox and the outbox.
func TestFaultInAHandOverDoesNotLoseTheInput(t *testing.T) {
	t.Parallel()
	fault := errors.New("fault")
	for k := 1; ; k++ {
		n := newNode(t, map[string]agent.Agent{}, routed("a=n2"))
		n.Send("a", "r", "x", "{}")
		i := 0
		n.before = func(string) error {
			if i++; i == k {
				return fault
			}
			return nil
		}
		_, err := n.router.RouteBatch(t.Context())
		n.before = nil
		if err == nil {
			if k < 8 {
				t.Fatalf("only %d statements", k-1)
			}
			return
		}
		if !errors.Is(err, fault) {
			t.Fatal(err)
		}
		n.Want(fmt.Sprint("fault at ", k), append(n.Inbox(), n.Commands()...), []string{"x pending nowhere"})
		n.settle()
		n.Want(fmt.Sprint("after a fault at ", k), n.Commands(), []string{"~node 1: a@n2 r x {} hops 1"})
	}
}

// A timer for another node waits here until it is due, and may be cancelled.
func TestRemoteTimersWaitLocally(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	n.Send("a", "r", "go", `{"commands": [{"agent": "b", "run": "r", "type": "t", "in": "1h", "id": "one"}, {"agent": "c@n3", "run": "r", "type": "t", "in": "1h", "id": "two"},
		{"agent": "c@n3", "run": "r", "type": "t", "in": "1h", "id": "three"}, {"agent": "b", "run": "now", "type": "t", "id": "four"}, {"agent": "c@n3", "run": "now", "type": "t", "id": "five"}]}`)
	n.settle()
	n.Want("commands sent immediately", n.Commands(), []string{"r 2: c@n3 now pr:n1/d/r/five null hops 1", "r 3: b@n2 now pr:n1/d/r/four null hops 1"})
	n.Send("a", "r", "stop", `{"cancel": ["two"]}`)
	n.settle()
	n.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL")
	n.settle()
	n.Want("commands sent when due", n.Commands()[2:], []string{"~node 1: b@n2 r pr:n1/d/r/one null hops 1", "~node 2: c@n3 r pr:n1/d/r/three null hops 1"})
}

func TestCommandsToUnknownAgentsAreRejected(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n1"))
	for _, to := range []string{"b", "c", "c@n1"} {
		n.Send("a", "r-"+to[:1], to, `{"commands": [{"agent": "`+to+`", "run": "r", "type": "t"}]}`)
	}
	n.settle()
	for _, run := range []string{"r-b", "r-c"} {
		if d := n.Show(run); d.Status != "paused" && d.Dead != 1 || !strings.Contains(d.LastError, "is not hosted here and has no route or @node") {
			t.Errorf("run %s is %s: %s", run, d.Status, d.LastError)
		}
	}
}

// A rewind of the run that created a handed-over input withholds it, unless it was shipped.
func TestRewindWithholdsHandedOverCommands(t *testing.T) {
	t.Parallel()
	for _, shipped := range []bool{false, true} {
		t.Run(fmt.Sprint("shipped ", shipped), func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.Send("a", "r", "one", "{}")
			n.Send("a", "r", "two", `{"commands": [{"agent": "b@n2", "run": "far", "type": "t", "in": "1h", "id": "c"}]}`)
			n.settle()
			n.Send("b@n2", "far", "other", "{}")
			n.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL")
			n.settle()
			own := n.Value("SELECT ulid FROM branch b JOIN run r ON r.live = b.id WHERE r.name = '~node'")
			want := []string{"~node 1: b@n2 far pr:n1/d/r/c null hops 1", "~node 2: b@n2 far other {} hops 1"}
			n.Want("handed over", n.Commands(), want)
			if shipped {
				n.Ship(own, 1)
			}
			out := n.Rewind("r", 1)
			box := outbox.New(n.store, "n1")
			s, err := box.Stats(t.Context(), "")
			testkit.Must(t, err)
			list, _, err := box.List(t.Context(), outbox.Filter{Run: record.NodeRun, States: []string{"withheld"}, Limit: 10})
			testkit.Must(t, err)
			withheld := 0
			for _, it := range n.Pending() {
				if it.Key.Branch == own && it.Withheld {
					withheld++
				}
			}
			if out.Shipped+out.Withheld != 1 {
				t.Errorf("the rewind reports %d shipped and %d withheld, want 1 in total", out.Shipped, out.Withheld)
			}
			if expect := map[bool]int{false: 1, true: 0}[shipped]; int(out.Withheld) != expect || int(s.Withheld) != expect || len(list) != expect || withheld != expect {
				t.Errorf("withheld records: Rewind reports %d, Stats %d, List %d, Drain %d; want %d", out.Withheld, s.Withheld, len(list), withheld, expect)
			}
			// The new branch can reuse the command's ID.
			n.Send("a", "r", "three", `{"commands": [{"agent": "b@n2", "run": "far", "type": "t", "in": "1h", "id": "c"}]}`)
			n.settle()
			n.Exec("UPDATE inbox SET due_us = 1 WHERE run IS NULL AND ended_us IS NULL")
			n.settle()
			if all := n.Commands(); all[len(all)-1] != "~node 3: b@n2 far pr:n1/d/r/c null hops 1" {
				t.Errorf("commands: %s", all)
			}
			// The record stays withheld after the relay has skipped it.
			n.Ship(own, 3)
			if again, err := box.Stats(t.Context(), ""); err != nil || again.Withheld != s.Withheld {
				t.Errorf("after shipping %+v, %v", again, err)
			}
			if list, _, err := box.List(t.Context(), outbox.Filter{Run: "", States: []string{"withheld"}, Limit: 10}); err != nil || len(list) != int(s.Withheld) {
				t.Errorf("after shipping the list has %d, %v", len(list), err)
			}
		})
	}
}

// If the session ends after the PUBACK, the input is still marked as handed over, so it is not sent twice.
func TestSentInputIsMarkedHandedOverWhenTheSessionEnds(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2,best-effort"))
	n.Send("b", "r", "x", "{}")
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := NewForwarder(n.store, sqlite.Node{Name: "n1"}).Forward(ctx, func(context.Context, *record.Record) error { cancel(); return nil }); err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	n.Want("inbox", n.Inbox(), []string{"x handed-over nowhere: to node n2"})
}

// An input whose agent is neither hosted nor routed waits without blocking other inputs.
func TestUnroutableInputsWait(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2", "c=n2"))
	for i := range inbox.RouteBatchSize + 1 {
		n.Send("b", "r", fmt.Sprint("b", i), "{}")
	}
	n.Send("c", "r", "c", "{}")
	n.restart(t, map[string]agent.Agent{}, routed("c=n2"))
	n.settle()
	n.Want("commands", n.Commands(), []string{"~node 1: c@n2 r c {} hops 1"})
	n.restart(t, map[string]agent.Agent{}, routed("b=n2"))
	n.settle()
	if got := len(n.Commands()); got != inbox.RouteBatchSize+2 {
		t.Errorf("got %d commands after the route was restored, want %d", got, inbox.RouteBatchSize+2)
	}
}

// A running executor routes the inputs that other processes submit, and wakes the relay after each.
func TestRunningExecutorRoutesInputs(t *testing.T) {
	t.Parallel()
	notified := make(chan struct{}, 1)
	o := routed("b=n2")
	o.Poll = time.Millisecond
	o.Notify = func() {
		select {
		case notified <- struct{}{}:
		default:
		}
	}
	n := newNode(t, map[string]agent.Agent{}, o)
	n.start(t)
	n.Send("b", "r", "x", "{}")
	testkit.Receive(t, "the relay is woken", notified)
	n.Want("commands", n.Commands(), []string{"~node 1: b@n2 r x {} hops 1"})
}

// replaceExecutor gives the node a new executor with other agents, while work of the previous one is still in progress.
func (n *node) replaceExecutor(t *testing.T, agents map[string]agent.Agent) {
	t.Helper()
	n.Executor = New(n.store, "n1", agents, noBackoff)
	testkit.Must(t, n.recoverClaims(t.Context()))
	n.Must(n.router.RouteBatch(t.Context()))
}

// sentCommandIDs lists the inputs that left for other nodes, in order.
func (n *node) sentCommandIDs() string {
	return n.Value("SELECT group_concat(input_id, ' ') FROM (SELECT input_id FROM outbox WHERE kind = 2 ORDER BY id)")
}

// An agent that is hosted again gets the inputs that waited for it before any new ones.
func TestInputsDoNotOvertakeUnassignedInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("a=n2,best-effort"))
	for i := range 3 {
		n.Send("a", "r", fmt.Sprint("x", i), "{}")
	}
	n.Must(Submit(t.Context(), n.store, Input{Tenant: "d", Agent: "a", Run: "q", ID: "timer", Type: "t", Data: []byte("{}"), Source: "cli", In: time.Hour}))
	n.restart(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "late", "{}")
	n.Send("a", "q", "now", "{}") // not blocked by an input that is due later
	if got := n.Value("SELECT group_concat(name) FROM run"); got != "q" {
		t.Errorf("before the unassigned inputs are routed: got runs %s, want only q", got)
	}
	n.Send("a", "s", "1", `{"commands": [{"run": "r", "type": "t", "id": "later", "data": {}}]}`)
	if out := n.Send("a", "r", "late", "{}"); !out.Duplicate {
		t.Error("the ID of an unassigned input was not reported as a duplicate")
	}
	n.settle()
	n.Want("inputs consumed by run r", n.StepInputs("r"), []string{"x0", "x1", "x2", "late", "pr:n1/d/s/later"})
	n.Want("inputs consumed by run q", n.StepInputs("q"), []string{"now"})
}

// A command of a step does not overtake inputs that are about to leave for the same run.
func TestCommandsDoNotOvertakeUnassignedInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), routed("b=n2"))
	n.Send("a", "s", "1", `{"commands": [{"agent": "b", "run": "r", "type": "t", "id": "second"}]}`)
	n.Send("b", "r", "first", "{}")
	n.Exec("UPDATE inbox SET due_us = 1 WHERE input_id = 'first'") // due before the command
	c := n.claimWith("s", n.claimInfo())
	testkit.Must(t, n.store.Write(t.Context(), n.committing(c, n.plan(c), false)))
	n.settle()
	if got := n.sentCommandIDs(); got != "first pr:n1/d/s/second" {
		t.Errorf("sent commands %s, want first pr:n1/d/s/second", got)
	}
}

// A waiting backlog is read in bounded scans that eventually reach every input.
func TestRouterScanIsBounded(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2,best-effort", "c=n2"))
	n.Send("b", "r", "x", "{}")
	n.Exec(`WITH RECURSIVE k (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM k WHERE n < ?) INSERT INTO inbox (tenant, run_name, agent, input_id, type, source, arrived_us, due_us, data)
		SELECT tenant, run_name || n, agent, input_id || n, type, source, arrived_us, due_us, data FROM inbox, k`, inbox.MaxScanRows)
	n.Send("c", "r", "y", "{}")
	scans := 0
	for ; n.sentCommandIDs() == ""; scans++ {
		if scans == 10 {
			t.Fatal("10 scans did not reach the input behind the backlog")
		}
		n.Must(n.router.RouteBatch(t.Context()))
	}
	if scans != 2 {
		t.Errorf("reached the input after %d scans, want 2", scans)
	}
	n.Send("c", "r", "z", "{}")
	for scans = 0; n.sentCommandIDs() == "y"; scans++ {
		if scans == 10 {
			t.Fatal("10 more scans did not find the new input")
		}
		n.Must(n.router.RouteBatch(t.Context()))
	}
}

// An input whose hand-over the database rejects becomes a dead letter. The rest of its batch is handed over.
func TestRejectedHandOverDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{}, routed("b=n2"))
	n.Exec("CREATE TRIGGER refuse BEFORE INSERT ON outbox WHEN NEW.input_id = 'bad' BEGIN SELECT RAISE(ABORT, 'no'); END")
	for _, id := range []string{"1", "bad", "3"} {
		n.Send("b", "r"+id, id, "{}")
	}
	n.settle()
	if got := n.sentCommandIDs(); got != "1 3" {
		t.Errorf("sent commands %s, want 1 3", got)
	}
	if got := n.Value("SELECT outcome || ' ' || reason FROM inbox WHERE input_id = 'bad'"); !strings.HasPrefix(got, "dead cannot be routed: ") {
		t.Errorf("got outcome %s, want a dead letter that cannot be routed", got)
	}
}

// Using one ID for two different nodes, including this one, is a conflict and not a silent duplicate.
func TestOneIDForTwoNodesIsAConflict(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("b@n2", "r", "k", "{}")
	if _, err := n.TrySend("b@n3", "r", "k", "{}"); !errors.Is(err, ErrConflict) {
		t.Errorf("same ID for another node: got %v, want ErrConflict", err)
	}
	if out := n.Send("b@n2", "r", "k", "{}"); !out.Duplicate {
		t.Error("the same ID for the same node was not reported as a duplicate")
	}
	n.Send("a@n1", "s", "k", "{}")
	if out := n.Send("a", "s", "k", "{}"); !out.Duplicate {
		t.Error("the same ID for a@n1 and for a was not reported as a duplicate")
	}
	if _, err := n.TrySend("a@n2", "s", "k", "{}"); !errors.Is(err, ErrConflict) {
		t.Errorf("same ID for this node and then for another: got %v, want ErrConflict", err)
	}
}

// A command ID that was used while the agent was hosted here still deduplicates after the agent is routed elsewhere.
func TestCommandIDsDeduplicateAfterAnAgentMoves(t *testing.T) {
	t.Parallel()
	n := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	n.Send("a", "s", "1", `{"commands": [{"agent": "b", "run": "r", "type": "t", "id": "k"}]}`)
	n.settle()
	n.Exec("UPDATE run SET name = 'other' WHERE name = 'r'") // so that its run has no step here
	n.restart(t, singleAgent(scripted), routed("b=n2"))
	n.Send("a", "s", "2", `{"commands": [{"agent": "b", "run": "r", "type": "t", "id": "k"}, {"agent": "b", "run": "r", "type": "t", "id": "l"}]}`)
	n.settle()
	if got := n.sentCommandIDs(); got != "pr:n1/d/s/l" {
		t.Errorf("sent commands %s, want pr:n1/d/s/l", got)
	}
}
