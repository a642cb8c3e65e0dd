package runner_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/sqlite"
	"postrider/internal/test/testsize"
)

const cancellable = `{"cancellable":true}`

// stopRun applies admin.Pause, Cancel or ForceCancel to run r.
func (w *world) stopRun(
	do func(context.Context, *sqlite.Store, string, string, string) (admin.Stopped, error), reason string,
) admin.Stopped {
	w.Helper()
	out, err := do(w.Context(), w.store, "default", "r", reason)
	w.must(err)
	w.settle()
	return out
}

func (w *world) resume() {
	w.Helper()
	_, err := admin.Resume(w.Context(), w.store, "default", "r", "")
	w.must(err)
	w.settle()
}

// wantRun checks the status of run r, its last step and the number of its pending inputs.
func (w *world) wantRun(status string, step, pending int) {
	w.Helper()
	r := w.run("r")
	w.equal("run", []string{fmt.Sprint(r.Status, " ", r.Step, " ", r.Pending)}, fmt.Sprint(status, " ", step, " ", pending))
}

// hangAt makes the first attempt of a step wait until it is cancelled, and then reply with a call.
func (w *world) hangAt(step int64) {
	hung := false
	w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Number != step || hung {
			return script(ctx, s)
		}
		hung = true
		<-ctx.Done()
		return agent.DecodeEffects([]byte(callsOf("late pay")))
	}
	w.restart()
}

func TestPauseHoldsUnstartedCalls(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 refund parallel", "c4 pay 1m"))
		out := w.stopRun(admin.Pause, "")
		w.equal("started and held", []string{fmt.Sprint(out.StartedCalls, out.WaitingCalls)}, "1 3")

		close(outcome)
		w.decide(admin.ApproveCall, "c3")
		w.send("s", callsOf("s1 pay"))
		w.restart()
		w.pass(time.Minute)
		w.want("c1:done c2:pending c3:pending c4:cancelled s1:done", "c1 s1", "")
		w.wantRun("paused", 1, 2)

		w.resume()
		w.statuses("c1:done c2:done c3:done c4:cancelled s1:done")
		w.wantRun("idle", 5, 0)
	})
}

func TestPauseHoldsACallWhoseToolIsStarting(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.tools["pay"] = slowStart{w.tools["pay"]}
		w.restart()
		w.send("r", callsOf("c1 pay"))
		w.stopRun(admin.Pause, "")
		w.pass(time.Minute)
		w.want("c1:pending", "", "")
	})
}

func TestPauseDiscardsTheStepInFlight(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.hangAt(1)
		w.send("r", callsOf("c1 pay"))
		w.stopRun(admin.Pause, "")
		w.want("", "", "")
		w.wantRun("paused", 0, 1)

		w.resume()
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestOnlyResumingByNameEndsAPause(t *testing.T) {
	t.Parallel()
	for name, attempt := range map[string]func(w *world){
		"resume all": func(w *world) {
			_, err := admin.ResumeAll(w.Context(), w.store, "", "", "")
			w.must(err)
		},
		"drop the failing input": func(w *world) {
			_, err := admin.Drop(w.Context(), w.store, admin.Selection{Tenant: "default", Rows: []int64{2}}, "")
			w.must(err)
		},
		"rewind":  func(w *world) { w.rewind(1) },
		"restart": (*world).restart,
		"input":   func(w *world) { w.send("r", "{}") },
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
				w.send("r", callsOf("c1 pay"))
				w.send("r", `{"next":"nonsense"}`)
				w.send("r", "{}")
				w.pass(time.Minute)
				w.wantRun("paused", 1, 2)
				w.stopRun(admin.Pause, "")
				w.decide(admin.ApproveCall, "c1")

				attempt(w)
				w.pass(time.Minute)
				w.want("c1:pending", "", "")
				if r := w.run("r"); r.Status != "paused" || !r.Held || r.Step != 1 {
					w.Errorf("the run is %s at step %d; held: %t", r.Status, r.Step, r.Held)
				}

				w.resume()
				w.statuses("c1:done")
			})
		})
	}
}

func TestStoppingNeedsARunThatHasNotEnded(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("r", with(cancellable, `"next":"done"`))
		for _, do := range []func(context.Context, *sqlite.Store, string, string, string) (admin.Stopped, error){
			admin.Pause, admin.Cancel, admin.ForceCancel,
		} {
			_, err := do(w.Context(), w.store, "default", "r", "")
			w.conflicts("an ended run", err)
			if _, err := do(w.Context(), w.store, "default", "other", ""); !errors.Is(err, executor.ErrNotFound) {
				w.Errorf("an unknown run: %v", err)
			}
		}
	})
}

func TestCancellationNeedsADeclaration(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("s", cancellable)
		w.send("r", "{}")
		if _, err := admin.Cancel(w.Context(), w.store, "default", "r", "{}"); !errors.Is(err, admin.ErrNotCancellable) {
			w.Fatalf("got %v", err)
		}
		w.wantRun("idle", 1, 0)

		w.send("r", cancellable)
		w.send("r", "{}") // one declaration is enough
		w.stopRun(admin.Cancel, `{"next":"done"}`)
		w.wantRun("done", 4, 0)
	})
}

func TestCancellationComesFirst(t *testing.T) {
	t.Parallel()
	for name, second := range map[string]string{
		"paused by the agent": `{"pause":"stuck"}`,
		"about to continue":   `{"pause":"stuck","next":"continue"}`,
		"failing":             `{"next":"nonsense"}`,
		"in flight":           "",
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				if second == "" {
					second = "{}"
					w.hangAt(2)
				}
				w.send("r", cancellable)
				w.send("r", second)
				w.send("r", callsOf("queued pay"))
				w.pass(time.Minute)
				before := w.run("r")

				w.stopRun(admin.Cancel, `{"next":"fail"}`)
				w.wantRun("failed", int(before.Step)+1, int(before.Pending))
				w.want("", "", "")
			})
		})
	}
}

func TestNoCallStartsBeforeTheCancellation(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
			if s.Cancelled {
				<-time.After(5 * time.Second)
			}
			return script(ctx, s)
		}
		w.restart()
		w.send("r", with(callsOf("c1 pay", "c2 pay"), `"cancellable":true`))
		w.stopRun(admin.Cancel, with(callsOf("undo refund"), `"cancel_calls":["c1"]`))
		w.decide(admin.ApproveCall, "c1")
		w.decide(admin.ApproveCall, "c2")
		w.want("c1:pending c2:pending", "", "")

		w.pass(5 * time.Second)
		w.want("c1:cancelled c2:done undo:done", "c2 undo", "c1:cancelled c2:ok undo:ok")
	})
}

func TestOperatorsPauseOutlastsACancellationThatLeavesTheRunOpen(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("r", cancellable)
		w.stopRun(admin.Pause, "")
		w.send("r", "{}")
		w.stopRun(admin.Cancel, callsOf("undo refund"))
		w.wantRun("paused", 2, 1)
		w.want("undo:pending", "", "")

		w.stopRun(admin.Cancel, with(cancelOf("undo"), `"next":"done"`))
		w.wantRun("done", 3, 2)
		if w.run("r").Held {
			w.Error("a run that has ended is held")
		}
	})
}

func TestFailingCancellationIsNeverADeadLetter(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.steps.DeadLetter = true
		w.restart()
		w.send("r", cancellable)
		w.stopRun(admin.Cancel, `{"next":"nonsense"}`)
		w.send("r", callsOf("queued pay"))
		w.pass(time.Minute)
		w.wantRun("paused", 1, 2)

		out := w.stopRun(admin.Cancel, `{"next":"nonsense"}`) // replaces the first
		w.pass(time.Minute)
		w.wantRun("paused", 1, 2)

		_, err := admin.Drop(w.Context(), w.store, admin.Selection{Tenant: "default", Rows: []int64{out.Input}}, "")
		w.must(err)
		w.settle()
		w.want("queued:done", "queued", "queued:ok")
	})
}

func TestOnlyAnOperatorCanMarkAStepAsCancelled(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		var marks []string
		w.agent = func(_ context.Context, s agent.Step) (agent.Effects, error) {
			marks = append(marks, fmt.Sprint(s.Cancelled))
			return agent.Effects{Cancellable: true}, nil
		}
		w.restart()
		w.send("r", "{}")
		_, err := executor.Submit(w.Context(), w.store, executor.Input{
			Tenant: "default", Agent: "a", Run: "r", Type: agent.TypeCancel, Source: "cancel", Data: []byte(`{"reason":""}`),
		})
		w.must(err)
		w.settle()
		w.stopRun(admin.Cancel, "")
		w.send("r", "{}")
		w.equal("marks", marks, "false false true false")

		// Redelivered as an ordinary input, a cancellation would look like an order.
		marks = nil
		_, err = admin.Rewinding{Tenant: "default", Run: "r", AllInputs: true}.Do(w.Context(), w.store)
		w.must(err)
		w.settle()
		w.equal("marks after a rewind", marks, "false false false")
	})
}

func TestForcedCancellation(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.hangAt(2)
		outcome := w.block()
		delay := time.Duration(testsize.Full(1, 60)) * time.Minute
		timers := fmt.Sprintf(
			`"commands":[{"in":%[1]q,"type":"do","data":{}},{"in":%[1]q,"run":"s","type":"do","data":{}}]`, delay)
		w.send("r", with(callsOf("c1 pay", "c2 pay", "c3 refund"), timers))
		w.send("r", "{}")
		state := w.run("r").State

		out := w.stopRun(admin.ForceCancel, "wrong order")
		w.equal("counts", []string{fmt.Sprint(out.StartedCalls, out.CancelledCalls, out.CancelledTimers, out.Pending)}, "1 2 2 1")
		w.equal("event", w.column("SELECT data FROM outbox WHERE type = 'postrider.run.failed'"),
			`{"reason":"cancelled by an operator: wrong order"}`)
		w.equal("state", []string{string(w.run("r").State)}, string(state))

		close(outcome)
		w.pass(2 * delay)
		w.want("c1:done c2:cancelled c3:cancelled", "c1", "")
		w.wantRun("failed", 2, 4)
		w.equal("steps of s", []string{fmt.Sprint(w.run("s").Step)}, "0")

		w.rewind(1) // restores the timers, but no call
		w.want("c1:done c2:cancelled c3:cancelled", "c1", "c2:cancelled c3:cancelled c1:ok")
		w.wantRun("idle", 6, 0)
		w.equal("steps of s", []string{fmt.Sprint(w.run("s").Step)}, "1")
	})
}

func TestForcedCancellationEndsAPauseAndACancellation(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.send("r", cancellable)
		w.stopRun(admin.Pause, "")
		w.stopRun(admin.Cancel, `{"next":"nonsense"}`)
		w.stopRun(admin.ForceCancel, "")
		w.wantRun("failed", 2, 0)

		_, err := admin.Reopen(w.Context(), w.store, "default", "r", "")
		w.must(err)
		w.send("r", callsOf("c1 pay"))
		w.want("c1:done", "c1", "c1:ok")
		w.equal("audit", w.column("SELECT action FROM audit ORDER BY id"), "pause cancel force-cancel reopen")
	})
}

func TestRunThatWasCancelledByForceCanBeRemoved(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		w.stopRun(admin.ForceCancel, "")
		w.exec("UPDATE branch SET shipped = exportable")
		w.steps.KeepFinished, w.steps.KeepShipped, w.steps.DedupWindow = time.Hour, time.Hour, time.Hour
		w.options.Poll, w.steps.Poll = time.Minute, time.Minute // makes idle hours cheap
		w.restart()
		w.pass(3 * time.Hour)
		w.equal("runs", w.column("SELECT name FROM run WHERE name = 'r'"), "")
		w.equal("calls", w.column("SELECT count(*) FROM call"), "0")
	})
}
