package durable_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"postrider/durable"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/node"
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

func TestSkipAppliesToOneUndo(t *testing.T) {
	app := appOf(func(w *W, _ none) (string, error) {
		note(w, "first")
		refund.Undo(w, 1)
		refund.Undo(w, 2)
		return "", durable.Fail("gave up")
	}, refund.Fake(failing(durable.Fail("refused"))))

	start(t, app, func(t *testing.T, n *Node) {
		want(n, "paused; calls [refund]", "postrider runs resume r --skip-undo")
		skip := func(step int64) (err error) {
			n.Operate(func(ctx context.Context, s *node.Store) error {
				_, err = admin.SkipUndo(ctx, s, "default", "r", "refunded by hand", &step)
				return nil
			})
			return err
		}

		step := n.Show("r").Step
		n.Stop()
		if first, second := skip(step), skip(step); first != nil || !errors.Is(second, executor.ErrConflict) {
			t.Fatalf("the skips of a stopped node return %v and %v", first, second)
		}
		n.Operate(func(ctx context.Context, s *node.Store) error {
			r, err := query.Show(ctx, s, "default", "r")
			if r.Cancelling {
				t.Error("a pending skip counts as a cancellation")
			}
			return err
		})

		n.Deploy(app)
		if err := skip(step); !errors.Is(err, executor.ErrConflict) {
			t.Fatalf("a stale skip returns %v", err)
		}
		want(n, "paused; calls [refund refund]", "events [workflow.undo_skipped]")

		n.SkipUndo("r")
		want(n, "failed; calls [refund refund]", "error gave up", "messages [undo first]")
	})
}

func TestSkipInARollbackLetsTheNextAttemptBegin(t *testing.T) {
	app := appOf(func(w *W, in none) (string, error) {
		durable.Go(w, func() (none, error) { // a function in flight must not delay the skip or the resume
			return durable.Run(w, "hang", 0, func(ctx context.Context, _ int) (none, error) { <-ctx.Done(); return none{}, nil })
		})
		return retriedOrder(w, in)
	}, ship.Fake(failingTimes(1)), refund.Fake(failing(durable.Fail("refused"))))

	start(t, app, func(t *testing.T, n *Node) {
		n.Resume("r")
		want(n, "paused; calls [charge ship refund refund]")
		n.SkipUndo("r")
		n.Advance(time.Minute)
		want(n, "done; calls [charge ship refund refund charge ship]", "messages [undo attempt]")
	})
}
