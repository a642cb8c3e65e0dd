package durable_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/durable"
	"postrider/internal/record/journal"
)

// failingTimes returns a tool's function that fails in its first n calls. A call takes as many seconds as its argument says.
func failingTimes(n int32) func(context.Context, int) (string, error) {
	var calls atomic.Int32
	return func(_ context.Context, seconds int) (string, error) {
		<-time.After(time.Duration(seconds) * time.Second)
		if calls.Add(1) <= n {
			return "", durable.Fail("refused")
		}
		return "ok", nil
	}
}

// note registers an undo that publishes a text.
func note(w *W, text string) { w.Undo().Publish(durable.Message{Topic: "undo", Payload: text}) }

func retriedOrder(w *W, _ none) (string, error) {
	note(w, "outer")
	return durable.Retry(w, 2, time.Second, func() (string, error) {
		note(w, "attempt")
		if _, err := charge.Call(w, 0); err != nil {
			return "", err
		}
		refund.Undo(w, 5)
		return ship.Call(w, 0)
	})
}

// orderWithFallback ships after any error of a branch that it cancels after a minute.
func orderWithFallback(w *W, in none) (string, error) {
	note(w, "outer")
	payment := durable.Go(w, func() (string, error) { return order(w, in) })
	_ = w.Sleep(time.Minute)
	payment.Cancel()
	if result, err := payment.Wait(); err == nil {
		return result, nil
	}
	return ship.Call(w, 0)
}

func TestRetryUndoesEachAttemptBeforeTheNext(t *testing.T) {
	start(t, appOf(retriedOrder, ship.Fake(failingTimes(2))), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done; calls [charge ship refund charge ship refund charge ship]", "[undo attempt undo attempt];")

		j, _ := journal.Parse(n.Show("r").State)
		var undos []string
		for _, op := range j.Operations(nil, true) {
			if op.Undo {
				undos = append(undos, op.Kind+" "+op.Name)
			}
		}
		if fmt.Sprint(undos) != "[call refund publish undo call refund publish undo]" {
			t.Errorf("the node reads the undos as %q", undos)
		}
	})

	start(t, appOf(retriedOrder, ship.Fake(failingTimes(3))), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "failed; calls [charge ship refund charge ship refund charge ship refund]",
			"[undo attempt undo attempt undo attempt undo outer]")
	})
}

func TestRetryUndoesItsBranchesAndNoOthers(t *testing.T) {
	app := appOf(func(w *W, _ none) (string, error) {
		durable.Go(w, func() (none, error) {
			defer note(w, "neighbor")
			return none{}, w.Sleep(time.Second)
		})
		return durable.Retry(w, 1, time.Hour, func() (string, error) {
			note(w, "first")
			_, _ = durable.Retry(w, 1, time.Second, func() (none, error) { note(w, "nested"); return none{}, nil })
			_ = durable.All(w, func() error { note(w, "all"); return nil })
			durable.Go(w, func() (none, error) { // is still charging when the attempt fails
				_, _ = charge.Call(w, 10)
				note(w, "late")
				return none{}, w.Sleep(time.Hour)
			})
			return ship.Call(w, 2)
		})
	}, ship.Fake(failingTimes(1)))

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "waiting", "messages [undo late undo all undo nested undo first]")
	})
}

func TestRetryKeepsHolds(t *testing.T) {
	valves := durable.NewDevices("valve", []string{"a"}, durable.DeviceOptions[string]{
		Command: "{}/set", Report: "{}/state", Rest: new("OFF"),
	})
	app := appOf(func(w *W, _ none) (string, error) {
		return durable.Retry(w, 1, time.Hour, func() (string, error) {
			valves.Hold(w, "a", "ON", 2*time.Hour)
			note(w, "attempt")
			return ship.Call(w, 0)
		})
	}, ship.Fake(failingTimes(1)), valves)

	start(t, app, func(t *testing.T, n *Node) {
		want(n, "undo attempt")
		if state := string(n.Show("valve-a").State); !strings.Contains(state, `"wanted":"ON"`) {
			t.Fatalf("the hold has ended: %s", state)
		}
		n.Cancel("r")
		if state := string(n.Show("valve-a").State); !strings.Contains(state, `"wanted":"OFF"`) {
			t.Fatalf("the hold has outlasted the run: %s", state)
		}
	})
}

func TestCancelledBranchIsUndoneBeforeItsFallback(t *testing.T) {
	start(t, appOf(orderWithFallback), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done; calls [charge refund ship]", "messages []")
	})
}

func TestCancelledBranchUndoesItsBranchesLatestFirst(t *testing.T) {
	app := appOf(func(w *W, _ none) (string, error) {
		finished := durable.Go(w, func() (none, error) { note(w, "finished"); return none{}, io.EOF })
		succeeding := durable.Go(w, func() (string, error) { note(w, "succeeding"); return charge.Call(w, 5) })
		outer := durable.Go(w, func() (none, error) {
			note(w, "a")
			inner := durable.Go(w, func() (none, error) { note(w, "b"); return none{}, w.Sleep(time.Hour) })
			note(w, "c")
			return inner.Wait()
		})

		_ = w.Sleep(time.Second)
		finished.Cancel()
		succeeding.Cancel()
		outer.Cancel()
		return "not waited for", nil
	})

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done", "messages [undo c undo b undo a]")
	})
}

func TestAllUndoesNothing(t *testing.T) {
	app := appOf(func(w *W, in none) (string, error) {
		_ = durable.All(w,
			func() error {
				_, err := durable.Go(w, func() (string, error) { return order(w, in) }).Wait()
				return err
			},
			func() error { return errors.Join(w.Sleep(time.Minute), io.EOF) },
		)
		return "", nil
	})

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done; calls [charge]")
	})
}

func TestNoAttemptBeginsWhileAnUndoIsOutstanding(t *testing.T) {
	for name, c := range map[string]struct {
		refund       durable.Declaration
		before, then string
		decide       func(*Node)
	}{
		"failed": {refund.Fake(failingTimes(1)), "paused; calls [charge ship refund]", "refund refund", func(n *Node) {
			n.Resume("r")
		}},
		"uncertain": {refund.Fake(failing(io.EOF)), "idle; calls [charge ship refund]", "refund", func(n *Node) {
			n.Resolve("refund", "ok")
		}},
		"unapproved": {refund.Approve(), "idle; calls [charge ship]", "refund", func(n *Node) { n.Approve("refund") }},
	} {
		for _, cancels := range []bool{false, true} {
			t.Run(fmt.Sprint(name, cancels), func(t *testing.T) {
				app := durable.App{charge, ship, ship.Fake(failingTimes(1)), durable.NewWorkflow("w", retriedOrder)}
				if name != "unapproved" {
					app = append(app, refund)
				}
				app = append(app, c.refund)
				if cancels && name == "failed" {
					app = append(app, refund.Fake(failingTimes(1)))
				}

				start(t, app, func(t *testing.T, n *Node) {
					n.Advance(time.Hour)
					if cancels {
						n.Cancel("r")
					}
					want(n, c.before, "messages []")

					c.decide(n)
					n.Advance(time.Minute)
					if cancels {
						want(n, "failed; calls [charge ship "+c.then+"]", "messages [undo attempt undo outer]")
					} else {
						want(n, "done; calls [charge ship "+c.then+" charge ship]", "messages [undo attempt]")
					}
				})
			})
		}
	}
}

func TestUnattendedRunFailsIfARollbackIsIncomplete(t *testing.T) {
	for _, err := range []error{durable.Fail("refused"), io.EOF} {
		unattended := func(f func(*W, none) (string, error)) durable.App {
			return durable.App{
				charge, refund, refund.Fake(failing(err)), ship, ship.Fake(failingTimes(1)),
				durable.NewWorkflow("w", f).Unattended(),
			}
		}

		start(t, unattended(retriedOrder), func(t *testing.T, n *Node) {
			n.Advance(time.Hour)
			want(n, "failed; calls [charge ship refund]", "[undo attempt undo outer]", "error the undo refund has not succeeded")
		})
		start(t, unattended(orderWithFallback), func(t *testing.T, n *Node) {
			n.Advance(time.Hour)
			want(n, "failed; calls [charge refund]", "[undo outer]", "workflow.undo_failed")
		})
	}
}

// A failure withdraws the calls that have not started, but not that of an undo.
func TestFailureDuringARollbackLosesNoUndo(t *testing.T) {
	for _, end := range []string{"fails", "panics"} {
		app := durable.App{charge, refund.Approve(), ship, ship.Fake(failingTimes(1)),
			durable.NewWorkflow("w", func(w *W, in none) (string, error) {
				durable.Go(w, func() (string, error) { return retriedOrder(w, in) })
				durable.Go(w, func() (string, error) { return charge.Call(w, 30) })
				_ = w.Sleep(10 * time.Second)
				if note(w, "last"); end == "panics" {
					panic("bug")
				}
				return "", durable.Fail("gave up")
			}).Unattended(),
		}

		start(t, app, func(t *testing.T, n *Node) {
			n.Advance(time.Minute)
			n.Approve("refund")
			n.Advance(time.Minute)
			want(n, "failed; calls [charge charge ship refund]", "undo last", "undo attempt", "undo outer]")
		})
	}
}

func TestAbortAfterARollbackRepeatsNoUndo(t *testing.T) {
	app := durable.App{charge, refund, ship, durable.NewWorkflow("w", func(w *W, in none) (string, error) {
		note(w, "outer")
		payment := durable.Go(w, func() (string, error) { note(w, "branch"); return order(w, in) })
		_ = w.Sleep(time.Minute)
		payment.Cancel()
		_, _ = payment.Wait()
		note(w, "last")
		panic("bug")
	}).Unattended()}

	start(t, app, func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "failed; calls [charge refund]", "messages [undo branch undo last undo outer]")
	})
}

// The first version records what 0.6.0 has recorded for Retry.
func TestRollbackAppliesOnlyToNewFailures(t *testing.T) {
	old := func(w *W, _ none) (string, error) {
		for {
			_, _ = charge.Call(w, 0)
			refund.Undo(w, 5)
			_, _ = ship.Call(w, 0)
			_ = w.Sleep(time.Second)
		}
	}

	shipping := ship.Fake(failingTimes(2))
	start(t, appOf(old, shipping), func(t *testing.T, n *Node) {
		n.Deploy(appOf(retriedOrder, shipping))
		n.Advance(time.Minute)
		want(n, "done; calls [charge ship charge ship refund charge ship]")
	})
}
