//go:build faults

package executor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"postrider/agent"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

const killInputs = 200

// deliverAndStep delivers the k-th input, alternating between Submit and Receive, and takes the step.
func (n *node) deliverAndStep(k int) {
	id := fmt.Sprint("in", k)
	if k%2 == 0 {
		n.Send("a", "r", id, "{}")
	} else {
		n.Deliver(fromNode("n2", 1, int64(k), "a", "r", id, "{}", 1))
	}
	n.settle()
}

// inputsChild is the child process of the test below. It resends all inputs, like a sender that got no acknowledgement. It
// kills itself before the k-th statement, counted after the inputs that were already consumed.
func inputsChild(path string) {
	at, err := strconv.Atoi(os.Getenv("POSTRIDER_TEST_KILL_AT"))
	if err != nil {
		panic(err)
	}
	armed, i := false, 0
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{Create: true, BeforeStatement: func(query string) error {
		if !armed {
			return nil
		}
		if i++; i == at {
			fmt.Fprint(os.Stderr, query)
			storetest.Kill()
		}
		return nil
	}})
	if err != nil {
		panic(err)
	}
	n := withFixture(panicTester{}, &node{Executor: New(store, "n1", singleAgent(adder), noBackoff)})
	done := 0
	if n.Value("SELECT count(*) FROM run") != "0" {
		fmt.Sscan(string(n.Show("r").State), &done)
	}
	armed = done == 0
	if err := n.recoverClaims(context.Background()); err != nil {
		panic(err)
	}
	for k := 1; k <= killInputs; k++ {
		armed = armed || k > done
		n.deliverAndStep(k)
	}
	if err := store.Close(); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// Each of 200 inputs adds one to a counter and emits one event. The inputs are resent repeatedly to a node that is killed
// before each statement of storing an input and of a step. In the end the counter is 200, there are 200 records, and no
// input is pending.
func TestKilledNodeCountsEachInputOnce(t *testing.T) {
	t.Parallel()
	// The kills must cover every statement that a node executes from start-up to its third step.
	want := map[string]bool{}
	whole := newNode(t, singleAgent(adder), noBackoff)
	whole.before = func(query string) error { want[query] = true; return nil }
	for k := 1; k <= 3; k++ {
		whole.deliverAndStep(k)
	}
	n := withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})
	kills := 0
	for at := 1; ; at = at%90 + 1 {
		killed, last := storetest.Spawn(t, n.path, "inputs", "POSTRIDER_TEST_KILL_AT="+strconv.Itoa(at))
		if !killed {
			break
		}
		kills++
		delete(want, last)
	}
	t.Logf("%d kills", kills)
	for query := range want {
		t.Errorf("no child was killed before this statement: %s", query)
	}
	n.open(t, singleAgent(adder), noBackoff)
	defer n.store.Close()
	n.settle()
	n.MustBe("r", "idle", fmt.Sprint(killInputs))
	added := map[int64]bool{}
	for _, it := range n.Pending() {
		if it.Type == "added" && it.Kind == record.Event {
			added[it.LSN] = true
		}
	}
	if waits := n.Value("SELECT count(*) FROM inbox WHERE consumed_branch IS NULL"); len(added) != killInputs || waits != "0" {
		t.Errorf("got %d records and %s pending inputs, want %d and 0", len(added), waits, killInputs)
	}
}

// transactionChild is the child process of the tests below. It commits a step, rewinds or applies retention, and kills
// itself before the k-th statement.
func transactionChild(path, role string) {
	at, err := strconv.Atoi(os.Getenv("POSTRIDER_TEST_KILL_AT"))
	if err != nil {
		panic(err)
	}
	armed, i := false, 0
	store, err := sqlite.Open(context.Background(), path, sqlite.NodeSchema("n1", path), sqlite.Options{BeforeStatement: func(string) error {
		if i++; armed && i == at {
			storetest.Kill()
		}
		return nil
	}})
	if err != nil {
		panic(err)
	}
	n := withFixture(panicTester{}, &node{Executor: New(store, "n1", singleAgent(scripted), noBackoff)})
	unit := n.rewindToOne
	if role == "step" {
		c, plan := n.claimAndPlan(n.T)
		unit = n.transaction(n.committing(c, plan, false))
	}
	armed, i = true, 0
	if role == "retention" {
		n.o.KeepShipped, n.o.KeepSteps = day, 2
		n.runRetention()
	} else if err := unit(); err != nil {
		panic(err)
	}
	if err := store.Close(); err != nil {
		panic(err)
	}
	os.Exit(0) // there were fewer than k statements
}

// killAtEach runs a child process in the given role once per statement, killing it before that statement. Each child gets a
// copy of the node's database, which is then passed to the callback.
func killAtEach(t *testing.T, template *node, what string, look func(n *node, when string)) {
	t.Helper()
	image := template.snapshot(t)
	for k := 1; ; k++ {
		n := image.clone(t)
		if killed, _ := storetest.Spawn(t, n.path, what, "POSTRIDER_TEST_KILL_AT="+strconv.Itoa(k)); !killed {
			if k < 10 {
				t.Fatalf("only %d statements", k-1)
			}
			t.Logf("%d statements", k-1)
			return
		}
		look(n, fmt.Sprintf("killed at statement %d", k))
	}
}

// A process that is killed before any statement of a step's transaction has not taken the step. The next process takes it,
// with the same result as without the kill.
func TestKillBetweenAnyTwoStatementsLeavesNothing(t *testing.T) {
	t.Parallel()
	want := newNode(t, singleAgent(scripted), noBackoff)
	prepare(want)
	want.claimAndPlan(t)
	inFlight := dump(t, want.store, true)
	testkit.Must(t, want.recoverClaims(t.Context()))
	want.settle()
	end := dump(t, want.store, true)

	template := newNode(t, singleAgent(scripted), noBackoff)
	prepare(template)
	killAtEach(t, template, "step", func(n *node, when string) {
		store := n.openSecondStore(t)
		mustEqual(t, when, dump(t, store, true), inFlight)
		testkit.Must(t, store.Close())
		n.open(t, singleAgent(scripted), noBackoff)
		n.settle()
		mustEqual(t, "final state, "+when, dump(t, n.store, true), end)
		testkit.Must(t, n.store.Close())
	})
}

// A rewind is also atomic, when a process other than the node runs it and is killed.
func TestKillBetweenAnyTwoStatementsOfARewindLeavesNothing(t *testing.T) {
	t.Parallel()
	template := newNode(t, map[string]agent.Agent{"a": agent.Func(scripted), "b": agent.Func(scripted)}, noBackoff)
	template.PrepareRewind()
	template.AckPending(0, nil) // takes the relay lease
	before := dump(t, template.store, false)
	killAtEach(t, template, "rewind", func(n *node, when string) {
		store := n.openSecondStore(t)
		mustEqual(t, when, dump(t, store, false), before)
		testkit.Must(t, store.Close())
	})
}
