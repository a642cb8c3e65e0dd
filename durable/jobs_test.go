package durable_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/admin"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestReplayDoesNotSwapTheResultsOfFunctions(t *testing.T) {
	quote := func(items ...string) durable.App {
		return appOf(func(w *W, _ none) (string, error) {
			prices := map[string]int{}
			for _, item := range items {
				prices[item], _ = durable.Run(w, "price", item, func(_ context.Context, item string) (int, error) {
					return len(item), nil
				})
			}
			return fmt.Sprint(prices), w.Sleep(time.Hour)
		})
	}

	start(t, quote("lamp", "sideboard"), func(t *testing.T, n *Node) {
		n.Deploy(quote("sideboard", "lamp"))
		n.Advance(time.Hour)
		want(n, "paused", `jobs_test.go:`, `now does "run price`)

		n.Deploy(quote("lamp", "sideboard"))
		n.Resume("r")
		want(n, "map[lamp:4 sideboard:9]")
	})
}

func TestFunctionGetsTheArgumentThatWasRecorded(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		basket := map[string]int{"lamp": 1}
		sent := durable.Go(w, func() (string, error) {
			return durable.Run(w, "send", basket, func(_ context.Context, b map[string]int) (string, error) { return fmt.Sprint(b), nil })
		})
		clear(basket)
		return sent.Wait()
	}), func(t *testing.T, n *Node) { want(n, "map[lamp:1]") })
}

func TestFunctionsInFlightAreLimited(t *testing.T) {
	var finished, interrupted atomic.Int32
	start(t, appOf(func(w *W, _ none) (string, error) {
		for range 512 {
			model(w, 10*time.Minute, &finished, &interrupted)
		}
		if _, err := durable.Receive[none](w, "more", durable.Forever); err != nil {
			return "", err
		}
		return model(w, time.Second, &finished, &interrupted).Wait()
	}), func(t *testing.T, n *Node) {
		n.Send("w", "r", "more", nil)
		if n.Advance(time.Minute); finished.Load() != 0 {
			t.Error("a function has started beyond the limit")
		}

		n.Cancel("r")
		n.Send("w", "next", "start", nil)
		if n.Stop(); interrupted.Load() < 1024 {
			t.Errorf("%d functions have started, so the cancellation has not freed their slots", interrupted.Load())
		}
	})
}

func TestFunctionThatIgnoresItsContextStillEnds(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		_, err := durable.Run(w, "hang", 0, func(context.Context, int) (any, error) { return <-time.After(time.Hour), nil })
		return fmt.Sprint(err), nil
	}), func(t *testing.T, n *Node) {
		n.Advance(16 * time.Minute)
		want(n, "done", "the function has run for 15m0s")
		n.Advance(time.Hour)
	})
}

func TestFunctionThatNeverSurvivesTheNodePausesItsRun(t *testing.T) {
	var finished, interrupted atomic.Int32
	app := appOf(func(w *W, _ none) (string, error) { return model(w, 10*time.Minute, &finished, &interrupted).Wait() })
	start(t, app, func(t *testing.T, n *Node) {
		for range 20 {
			n.Advance(5 * time.Minute)
			want(n, "waiting")
			n.Deploy(app)
		}
		want(n, "paused", "the node has stopped 20 times during run model")

		n.Resume("r")
		n.Advance(11 * time.Minute)
		if want(n, "done"); finished.Load() != 1 {
			t.Errorf("%d functions have finished", finished.Load())
		}
	})
}

func TestPausedRunKeepsAResultForAnHour(t *testing.T) {
	for pause, executions := range map[time.Duration]int32{30 * time.Minute: 1, 2 * time.Hour: 2} {
		var finished, interrupted atomic.Int32
		start(t, appOf(func(w *W, _ none) (string, error) {
			return model(w, time.Minute, &finished, &interrupted).Wait()
		}), func(t *testing.T, n *Node) {
			n.Advance(time.Second)
			n.Operate(func(ctx context.Context, s *node.Store) error {
				_, err := admin.Pause(ctx, s, "default", "r", "")
				return err
			})
			n.Advance(pause)
			n.Resume("r")
			n.Advance(2 * time.Minute)
			if want(n, "done"); finished.Load() != executions {
				t.Errorf("after a pause of %s, the function has run %d times", pause, finished.Load())
			}
		})
	}
}

func TestLoopsOfFunctionsLetInputsIn(t *testing.T) {
	durabletest.Test(t, appOf(func(w *W, _ none) (string, error) {
		for branch := range 3 {
			durable.Go(w, func() (any, error) {
				for {
					if _, err := durable.Run(w, "poll", branch, func(context.Context, int) (int, error) { return 0, nil }); err != nil {
						return nil, err
					}
				}
			})
		}
		w.Send(durable.Command{Agent: "w", Run: "r", Type: "stop"})
		_, err := durable.Receive[none](w, "stop", durable.Forever)
		return "", err
	}), func(t *testing.T, n *Node) {
		n.Send("w", "r", "start", nil)
		if want(n, "done"); n.Show("r").Step > 20 {
			t.Errorf("the input has waited for %d steps", n.Show("r").Step)
		}
	})
}

func TestCancelledBranchWithdrawsOnlyAnUnstartedCall(t *testing.T) {
	flow := durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		var outcomes []any
		started := durable.Go(w, func() (string, error) { return charge.Call(w, 60) })
		held := durable.Go(w, func() (string, error) { return ship.Call(w, 0) })
		_ = w.Sleep(time.Second)
		unsent := durable.Go(w, func() (string, error) { return refund.Call(w, 0) })

		for _, f := range []*durable.Future[string]{unsent, held, started} {
			f.Cancel()
			result, err := f.Wait()
			outcomes = append(outcomes, result+fmt.Sprint(errors.Is(err, durable.ErrCancelled)))
		}
		return fmt.Sprint(outcomes), nil
	})

	start(t, durable.App{charge, refund, ship.Approve(), flow}, func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		want(n, "done; calls [charge];", "[true true chargedfalse]")
	})
}

func TestAbandonedBranchIsReported(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		durable.Go(w, func() (string, error) {
			_, _ = charge.Call(w, 1)
			return ship.Call(w, 0)
		})
		durable.Go(w, func() (string, error) { return refund.Call(w, 0) })
		return "", nil
	}, refund.Fake(failing(durable.Fail("closed")))), func(t *testing.T, n *Node) {
		n.Advance(time.Minute)
		want(n, "done; calls [charge refund];", "[workflow.not_called workflow.unawaited_failure workflow.done]")
	})
}

func TestManyFunctionsDoNotCostAReplayEach(t *testing.T) {
	var starts atomic.Int32
	start(t, appOf(func(w *W, _ none) (string, error) {
		starts.Add(1)
		var branches []func() error
		var texts []string
		for i := range 100 {
			branches = append(branches, func() error {
				_, err := durable.Run(w, "f", i, failing(durable.Fail("not UTF-8: \xff")))
				texts = append(texts, err.Error())
				return nil
			})
		}

		_ = durable.All(w, branches...)
		w.Publish(durable.Message{Topic: "errors", Payload: fmt.Sprintf("%q", texts)})
		return "", w.Sleep(time.Minute)
	}), func(t *testing.T, n *Node) {
		n.Advance(time.Hour)
		if want(n, "done"); starts.Load() > 70 {
			t.Errorf("the function has started %d times", starts.Load())
		}
	})
}

// This needs an ordinary node, because durabletest refuses the assignment.
func TestLongRunForgetsWhatAFunctionAssigns(t *testing.T) {
	flow := durable.NewWorkflow("w", func(w *W, _ none) (string, error) {
		for range 64 {
			_ = w.Sleep(time.Millisecond)
		}

		text := "unchanged"
		_, err := durable.Run(w, "f", 0, func(context.Context, int) (int, error) {
			text = "assigned"
			return 0, nil
		})
		return text, err
	})

	n := embedded(t, durable.App{flow}, embeddedPath(t), node.Options{})
	testkit.Must(t, flow.Start(t.Context(), n, "r", none{}))
	if text, err := flow.Result(t.Context(), n, "r"); text != "unchanged" {
		t.Errorf("got %q, %v", text, err)
	}
}
