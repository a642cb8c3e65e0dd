package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"postrider/executor/admin"
	"postrider/internal/test/testkit"
)

// removeWithoutSweep interrupts admin.RemoveRun after its first transaction, which ends with the audit row. The run is
// then gone, and its rows are queued for deletion.
func (n *node) removeWithoutSweep(run string) error {
	interrupted, audited, hook := errors.New("interrupted"), false, n.before
	defer func() { n.before = hook }()
	n.before = func(statement string) error {
		if audited {
			return interrupted
		}
		audited = strings.Contains(statement, "INTO audit")
		if hook != nil {
			return hook(statement)
		}
		return nil
	}
	out, err := admin.RemoveRun(context.Background(), n.store, "d", run, "")
	if out.Run == run && errors.Is(err, interrupted) {
		return nil
	}
	return cmp.Or(err, errors.New("the removal was not interrupted"))
}

func TestRemovedRunIsGone(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Steps("r", 11, 30)
	n.Rewind("r", 7)
	n.FinishAndShipRun()
	n.o.KeepSteps = 2
	n.runRetention()
	gens, other := n.Show("r").Gen, n.Show("other").RunInfo
	out, err := admin.RemoveRun(t.Context(), n.store, "d", "r", "test")
	if want := (admin.RemovedRun{Tenant: "d", Run: "r", Status: "done", Steps: 10, Inputs: 1}); err != nil || out != want {
		t.Fatalf("%+v, %v; want %+v", out, err, want)
	}
	for _, q := range []string{"SELECT count(*) FROM checkpoint WHERE branch NOT IN (SELECT id FROM branch)", "SELECT count(*) FROM outbox WHERE branch NOT IN (SELECT id FROM branch)",
		"SELECT count(*) FROM inbox WHERE run_name = 'r'", "SELECT count(*) FROM seen WHERE run_name = 'r'", "SELECT count(*) FROM remains", "SELECT count(*) FROM run WHERE name = 'r'"} {
		n.WantValue(q, "0")
	}
	if now := n.Show("other").RunInfo; now != other {
		t.Errorf("the other run changed: got %+v, want %+v", now, other)
	}
	if in := n.Send("a", "r", "in1", "{}"); in.Duplicate { // same ID, different content
		t.Error("an input ID of the removed run is still in use")
	}
	n.settle()
	if d := n.Show("r"); d.Gen != gens+1 || d.Step != 1 {
		t.Errorf("got new run %+v, want step 1 of the generation after %d", d.RunInfo, gens)
	}
}

// The rows of a removed run are deleted in batches. Those deletes must not affect a new run of the same name.
func TestPendingDeletesSpareANewRunOfTheSameName(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.FinishAndShipRun()
	testkit.Must(n.T, n.removeWithoutSweep("r"))
	n.Send("a", "r", "in1", `{"events": [{"type": "new"}]}`)
	n.Send("a", "r", "later", `{}`)
	n.settle()
	want := n.Show("r")
	n.runRetention()
	if got := n.Show("r"); fmt.Sprint(got) != fmt.Sprint(want) || got.Step != 2 {
		t.Errorf("the new run changed: got %+v, want %+v", got, want)
	}
	if in := n.Send("a", "r", "in1", `{"events": [{"type": "new"}]}`); !in.Duplicate {
		t.Error("an input ID of the new run was freed")
	}
	n.WantValue("SELECT group_concat(input_id) FROM (SELECT input_id FROM seen WHERE run_name = 'r' ORDER BY input_id)",
		"in1,later")
}
