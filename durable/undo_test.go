package durable_test

import (
	"testing"
	"time"

	"postrider/durable"
)

func TestUndoThatIsWithdrawnInFlightIsNotRepeatedByAnAbort(t *testing.T) {
	app := durable.App{refund, durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		note(w, "outer")
		var undo durable.Undo
		undo.Withdraw()
		payment := durable.Go(w, func() (none, error) {
			undo = refund.Undo(w, 60)
			return none{}, w.Sleep(time.Hour)
		})

		payment.Cancel()
		_ = w.Sleep(time.Second)
		undo.Withdraw()
		_ = w.Sleep(time.Second)
		panic("bug")
	}).Unattended()}

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		want(n, "failed; calls [refund]", "messages [undo outer]")
	})
}

func TestRollbackLeavesOutAWithdrawnUndo(t *testing.T) {
	app := appOf(func(w *W, _ none) (string, error) {
		return durable.Retry(w, 1, time.Second, func() (string, error) {
			note(w, "kept")
			refund.Undo(w, 0).Withdraw()
			return ship.Call(w, 0)
		})
	}, ship.Fake(failingTimes(1)))

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done; calls [ship ship]", "messages [undo kept]")
	})
}
