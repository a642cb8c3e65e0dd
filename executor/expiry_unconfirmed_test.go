package executor

import "testing"

// All folds receive the heads that a lagging one requests. A fold that had forgotten the run would take them for a loss.
func TestHeadsKeptForALaggingFoldAreNoLossAtAnother(t *testing.T) {
	t.Parallel()
	n := newExpiringNode(t)
	f := newExpiryFold(t, n)
	n.Exec(`INSERT INTO fold VALUES ('lagging', 1, 1, 0, 0, 0, '{"scope":{"":65535},"seqs":{}}')`)
	n.do("r", "in1", finish)
	f.sync()

	n.age(1)
	n.mustHaveRuns("r")
	n.Exec("DELETE FROM ship_log") // as for a low disk
	n.age(1)
	n.mustHaveRuns("")
	for range 2 {
		clear(f.cursors[:])
		f.syncHeads()
		if v, err := f.Verify(t.Context()); err != nil || !v.OK() {
			t.Fatalf("verify: %+v, %v", v, err)
		}
		f.prune(2)
	}

	for _, want := range []string{"1", "0"} {
		n.age(1)
		if got := n.Value("SELECT count(*) FROM removed_branch"); got != want {
			t.Fatalf("the node keeps %s heads, want %s", got, want)
		}
		n.Exec("DELETE FROM fold")
	}
}
