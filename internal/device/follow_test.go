package device_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/admin"
	"postrider/internal/record/journal"
	"postrider/node"
)

type flow = func(w *durable.Workflow) (string, error)

// following starts a test after the run s of a workflow has held the closed valve open for ten minutes, and called f. No
// test may cause an event that tells an operator of a mistake.
func following(t *testing.T, f flow, test func(*bed)) {
	app := append(durable.App{durable.NewWorkflow("follow", func(w *durable.Workflow, isRestarted bool) (string, error) {
		if isRestarted {
			return ended(w)
		}
		valves.Hold(w, "2", "OPEN", 10*time.Minute)
		return f(w)
	}), durable.NewWorkflow("child", func(w *durable.Workflow, _ any) (string, error) {
		valves.Hold(w, "2", "OPEN", time.Hour)
		return ended(w)
	})}, garden...)

	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		b := &bed{Node: n, app: app}
		b.answer("CLOSE")
		b.Send("follow", "s", "start", false)
		test(b)

		usual := []string{"workflow.done", "workflow.failed", "workflow.long_journal"}
		for _, event := range b.Events() {
			if strings.HasPrefix(event, "workflow.") && !slices.Contains(usual, event) {
				t.Errorf("got the event %s: %s", event, b.EventData(event))
			}
		}
	})
}

func ended(w *durable.Workflow) (string, error) { return valves.Ended(w, "2", durable.Forever) }

func confirmed(w *durable.Workflow) (string, error) {
	err := valves.Confirmed(w, "2", durable.Forever)
	if failure, ok := errors.AsType[*durable.Failure](err); ok {
		return "failure " + failure.Code, nil
	}
	return "confirmed", err
}

func branch(w *durable.Workflow, f flow) *durable.Future[string] {
	return durable.Go(w, func() (string, error) { return f(w) })
}

func next(w *durable.Workflow) (string, error) {
	return durable.Receive[string](w, "next", durable.Forever)
}

// wantResult takes "" for a run that still waits.
func (b *bed) wantResult(want string) {
	b.T.Helper()
	run := b.Show("s")
	if got := strings.Trim(run.Result, `"`) + run.Error; got != want {
		b.T.Fatalf("the run is %s with the outcome %q, want %q", run.Status, got, want)
	}
}

func (b *bed) rewind(run string, to int64) {
	b.Operate(func(ctx context.Context, s *node.Store) error {
		_, err := admin.Rewind(ctx, s, "default", run, to, "")
		return err
	})
}

// ends has what ends a hold that the valve has confirmed, by the reason.
var ends = map[string]func(*bed){
	"expired":   func(b *bed) { b.Advance(10 * time.Minute) },
	"cancelled": func(b *bed) { b.Cancel("valve-2") },
	"cut_off": func(b *bed) {
		b.Advance(time.Minute)
		b.Publish("valves/2", "CLOSE")
	},
}

func TestEndedHasTheReasonAlsoAfterwards(t *testing.T) {
	for reason, end := range ends {
		t.Run(reason, func(t *testing.T) {
			following(t, ended, func(b *bed) {
				b.answer("OPEN")
				b.Stop()
				b.Deploy(b.app)
				b.answer("OPEN")
				b.wantResult("")
				end(b)
				b.wantResult(reason)
			})

			following(t, func(w *durable.Workflow) (string, error) {
				_, _ = next(w)
				return ended(w)
			}, func(b *bed) {
				b.answer("OPEN")
				end(b)
				b.Send("follow", "s", "next", "")
				b.wantResult(reason)
			})
		})
	}
}

func TestConfirmedWaitsForTheReport(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		_, _ = confirmed(w)
		return confirmed(w) // the valve already has the value
	}, func(b *bed) {
		b.wantResult("")
		b.answer("OPEN")
		b.wantResult("confirmed")
	})
}

func TestConfirmedFailsIfTheHoldEndsFirst(t *testing.T) {
	following(t, confirmed, func(b *bed) {
		b.Advance(10 * time.Minute)
		b.wantResult("failure unconfirmed")
	})
}

func TestEndedAfterOwnReleaseSaysSo(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		valves.Release(w, "2")
		return ended(w)
	}, func(b *bed) { b.wantResult("released") })
}

func TestCleanupCanFollowAHold(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		_, _ = ended(w)
		return "", w.Cleanup(func() error {
			reason, _ := ended(w)
			valves.Hold(w, "2", "CLOSE", time.Minute)
			outcome, _ := confirmed(w)
			return durable.Fail("%s", reason+" "+outcome)
		})
	}, func(b *bed) {
		b.answer("OPEN")
		b.Cancel("s")
		b.wantResult("")
		b.answer("CLOSE")
		b.wantResult("released confirmed")
	})
}

func TestAbandonedWaitsLeaveNoTrace(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		if err := valves.Confirmed(w, "2", time.Second); !errors.Is(err, durable.ErrTimeout) {
			return "no timeout", nil
		}
		branch(w, confirmed) // whose result nothing reads
		branch(w, ended).Cancel()
		_, _ = next(w)
		branch(w, ended)
		return "done", nil
	}, func(b *bed) {
		b.Advance(time.Second)
		b.answer("OPEN")
		b.Cancel("valve-2")
		b.Send("follow", "s", "next", "")
		b.wantResult("done")
	})

	following(t, ended, func(b *bed) {
		b.answer("OPEN")
		b.Cancel("s")
		b.wantResult("cancelled")
		b.answer("CLOSE")
	})
}

func TestCancelledParentEndsTheWaitOfItsChild(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		valves.Release(w, "2")
		return durable.Ask[string](w, durable.Command{Agent: "child", Run: "c", Type: "start"}, durable.Forever)
	}, func(b *bed) {
		b.Publish("valves/2", "OPEN")
		b.Cancel("s")
		b.wantResult("cancelled")
		if messages := b.Messages(); b.Show("c").Status != "failed" || messages[len(messages)-1] != "valves/2/set CLOSE" {
			b.T.Errorf("the child is %s after the messages %q", b.Show("c").Status, messages)
		}
	})
}

func TestRestartedWorkflowFollowsItsHold(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		branch(w, ended)
		_, _ = next(w)
		return "", w.Restart(true)
	}, func(b *bed) {
		b.answer("OPEN")
		b.Send("follow", "s", "next", "")
		b.wantResult("")
		b.Cancel("valve-2")
		b.wantResult("cancelled")
	})
}

// racing races a new wait for the end against each input. The oldest wait must get the reason too.
func racing(afterInput func(*durable.Workflow, *durable.Future[string])) flow {
	return func(w *durable.Workflow) (string, error) {
		oldest := branch(w, ended)
		for {
			end := branch(w, ended)
			if durable.First(w, end, branch(w, next)) == 0 {
				return oldest.Wait()
			}
			afterInput(w, end)
		}
	}
}

func TestLoopOfRacesNeverMissesTheEnd(t *testing.T) {
	for name, afterInput := range map[string]func(*durable.Workflow, *durable.Future[string]){
		"losers stay":          func(*durable.Workflow, *durable.Future[string]) {},
		"losers are cancelled": func(_ *durable.Workflow, end *durable.Future[string]) { end.Cancel() },
		"hold is renewed":      func(w *durable.Workflow, _ *durable.Future[string]) { valves.Hold(w, "2", "OPEN", time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			following(t, racing(afterInput), func(b *bed) {
				b.answer("OPEN")
				b.Send("follow", "s", "next", "")
				before := b.Show("valve-2")
				for range 20 {
					b.Send("follow", "s", "next", "")
				}

				after := b.Show("valve-2")
				if name != "hold is renewed" && after.Step != before.Step || len(after.State) > len(before.State)+10 {
					b.T.Errorf("the valve has gone from step %d to %d, and has the state %s", before.Step, after.Step, after.State)
				}
				j, _ := journal.Summarize(b.Show("s").State)
				if want := []string{"device valve-2 to end the hold", "receive next"}; !slices.Equal(j.Waiting, want) {
					b.T.Errorf("the run waits for %q, want %q", j.Waiting, want)
				}

				b.Cancel("valve-2")
				b.wantResult("cancelled")

				b.rewind("s", 10) // which abandons the latest question
				b.wantResult("cancelled")
			})
		})
	}
}

func TestRewindOfTheDeviceAnswersLaterWaits(t *testing.T) {
	following(t, ended, func(b *bed) {
		b.answer("OPEN")
		b.rewind("valve-2", 2) // to before the hold
		b.wantResult("cancelled")
	})

	following(t, func(w *durable.Workflow) (string, error) {
		branch(w, ended)
		_, _ = next(w)
		valves.Lock(w, "2", "CLOSE", time.Hour)
		_, _ = next(w)
		return ended(w)
	}, func(b *bed) {
		b.answer("OPEN")
		held := b.Show("valve-2").Step
		b.Send("follow", "s", "next", "")
		b.answer("CLOSE")
		b.rewind("valve-2", held)
		b.answer("CLOSE")

		b.Send("follow", "s", "next", "")
		b.wantResult("") // the lock has outlasted the rewind
		b.Advance(time.Hour)
		b.wantResult("expired")
	})
}

func TestRestoreAnswersTheWaits(t *testing.T) {
	later := func(w *durable.Workflow) (string, error) {
		_ = w.Sleep(2 * time.Minute)
		return ended(w)
	}
	holdsLater := func(w *durable.Workflow) (string, error) {
		_ = w.Sleep(2 * time.Minute)
		valves.Hold(w, "2", "OPEN", time.Hour)
		return confirmed(w)
	}

	for name, c := range map[string]struct {
		flow flow
		want string
	}{
		"an open wait":        {ended, "restored"},
		"a later wait":        {later, "restored"},
		"a hold that is void": {holdsLater, "failure restored"},
	} {
		t.Run(name, func(t *testing.T) {
			following(t, c.flow, func(b *bed) {
				b.answer("OPEN")
				site := restoredSite{Node: b.Node, app: b.app}
				site.restore(3 * time.Minute)
				site.start()
				b.wantResult(c.want)
			})
		})
	}
}

func TestEachWaitGetsTheEndOfItsOwnHold(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) {
		first := branch(w, ended)
		valves.Hold(w, "2", "HALF", time.Minute)
		second, _ := ended(w)
		reason, err := first.Wait()
		return reason + " " + second, err
	}, func(b *bed) {
		b.Publish("valves/2", "HALF")
		b.wantResult("")
		b.Advance(time.Minute)
		b.wantResult("released expired")
	})
}

func TestWaitForAnUnknownDeviceIsABug(t *testing.T) {
	following(t, func(w *durable.Workflow) (string, error) { return valves.Ended(w, "9", durable.Forever) }, func(b *bed) {
		run := b.Show("s")
		if !strings.Contains(run.LastError, "follow_test.go:") || !strings.Contains(run.LastError, `valve has no device "9"`) {
			b.T.Errorf("the run is %s with the error %q", run.Status, run.LastError)
		}
	})
}
