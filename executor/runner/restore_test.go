package runner_test

import (
	"context"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// restore treats the database as a backup that is restored after the original has run for the given time.
func (w *world) restore(lost time.Duration, rolledBack bool) {
	w.stop()
	w.pass(lost)
	w.must(w.store.Write(w.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		return executor.RenewRestored(ctx, tx, &sqlite.Restored{Epoch: 2, BackupEpoch: 1, MaybeRolledBack: rolledBack})
	}))
	w.restart()
}

func TestRestoreMakesUnfinishedCallsUncertain(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 refund", "c3 pay"))
		w.restore(time.Second, true)
		w.want("c1:done c2:uncertain c3:uncertain", "c1", "c1:ok")
		w.options.Approve = nil // the call still needs the approval that it was waiting for
		w.restart()
		w.decide(admin.RetryCall, "c2")
		w.want("c1:done c2:awaiting_approval c3:uncertain", "c1", "c1:ok")
		w.decide(admin.ApproveCall, "c2")
		w.resolve("c3", "1")
		w.want("c1:done c2:done c3:done", "c1 c2", "c1:ok c2:ok c3:ok")

		w.rewind(1) // the steps have moved to a new branch
		w.want("c1:done c2:done c3:done", "c1 c2", "c1:ok c2:ok c3:ok")
		w.equal("calls on another branch than their step", w.column("SELECT call_id FROM call WHERE (branch, step) NOT IN (SELECT branch, step FROM checkpoint)"), "")
		w.send("r", callsOf("c4 pay"))
		w.want("c1:done c2:done c3:done c4:done", "c1 c2 c4", "c1:ok c2:ok c3:ok c4:ok")
	})
}

func TestInputsOfTheBackupCauseUncertainCalls(t *testing.T) {
	t.Parallel()
	call := callsOf("c1 pay")
	for name, effects := range map[string]string{
		"directly":           call,
		"through a continue": `{"next":"continue","state":{"then":{"next":"continue","state":{"then":` + call + `}}}}`,
		"through a command":  `{"commands":[{"run":"s","type":"do","data":{"commands":[{"run":"r","type":"do","data":` + call + `}]}}]}`,
		"through a timer":    `{"commands":[{"in":"1s","type":"do","data":` + call + `}]}`,
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Idempotent: []string{"*"}}, func(w *world) { // the lost history used another key
				w.stop()
				w.submit("r", effects)
				w.restore(5*time.Second, false)
				w.pass(2 * time.Second)
				w.restart()
				w.want("c1:uncertain", "", "")
				w.send("s", callsOf("s1 pay"))
				w.want("c1:uncertain s1:done", "s1", "")
			})
		})
	}
}

func TestStepWithoutInputIsMarked(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		pause := func(then string) string { return `{"next":"continue","pause":"wait","state":{"then":` + then + `}}` }
		resume := func() {
			_, err := admin.Resume(w.Context(), w.store, "default", "r", "")
			w.must(err)
			w.settle()
		}
		w.send("r", pause(pause(callsOf("c1 pay"))))
		w.restore(time.Second, false)
		resume()
		resume()
		w.want("c1:uncertain", "", "")
		w.send("r", pause(callsOf("c2 pay")))
		resume()
		w.want("c1:uncertain c2:pending", "", "")
	})
}

func TestWhatFollowsAMarkedCall(t *testing.T) {
	t.Parallel()
	next := callsOf("c2 pay")
	for name, c := range map[string]struct {
		idempotent      []string
		settle          func(w *world)
		want, performed string
	}{
		"resolved":              {nil, func(w *world) { w.resolve("c1", next) }, "uncertain", ""},
		"retried automatically": {[]string{"echo"}, func(w *world) { w.decide(admin.ApproveCall, "c1") }, "uncertain", "echo"},
		"retried":               {nil, func(w *world) { w.decide(admin.RetryCall, "c1"); w.decide(admin.ApproveCall, "c1") }, "done", "echo c2"},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"echo"}, Idempotent: c.idempotent}, func(w *world) {
				w.send("r", `{"calls":[{"id":"c1","tool":"echo","args":`+next+`}]}`)
				w.restore(time.Second, false)
				c.settle(w)
				w.want("c1:done c2:"+c.want, c.performed, map[string]string{"uncertain": "c1:ok", "done": "c1:ok c2:ok"}[c.want])
			})
		})
	}
}

// The lost history may have rejected the call too, and then continued.
func TestRetriedCallThatIsRejectedStaysMarked(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 refund"))
		w.agent = func(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
			if s.Number == 2 {
				e.Calls = []agent.Call{{ID: "c2", Tool: "pay"}}
			}
			return e, nil
		}
		w.restore(time.Second, false)
		w.decide(admin.RetryCall, "c1")
		w.decide(admin.RejectCall, "c1")
		w.want("c1:rejected c2:uncertain", "", "")
	})
}

// The command has a new ID, so its receiver cannot tell that the lost history sent it too. This node stands in for the receiver.
func TestRestoreMarkFollowsACommandToAnotherNode(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		command := func(run, in string) string {
			return `{"agent":"a@n2","run":"` + run + `","type":"do","in":"` + in + `","data":` + callsOf(run+" pay") + `}`
		}
		w.stop()
		w.submit("r", `{"commands":[`+command("now", "0s")+","+command("soon", "1s")+","+command("later", "6s")+`]}`)
		w.restore(5*time.Second, false)
		w.pass(7 * time.Second)
		items, err := outbox.New(w.store, "n1").Drain(w.Context(), "", &outbox.Cursor{}, 100)
		w.must(err)
		for _, it := range items {
			if it.Kind == record.Command {
				sent, err := record.ParseCloudEvent(it.AppendCloudEvent(nil))
				w.must(err)
				_, err = executor.Receive(w.Context(), w.store, []ingress.Inbound{{Tenant: "default", Agent: "a", Run: sent.ToRun, ID: "pr:" + sent.ToRun, Type: sent.Type,
					Data: sent.Data, Attributes: sent.Attributes, FromNode: "n2", From: sent.Key, LSN: sent.LSN, Occurred: time.Now().UnixMicro()}})
				w.must(err)
			}
		}
		w.settle()
		w.equal("statuses", []string{w.call("now").Status, w.call("soon").Status, w.call("later").Status}, "uncertain uncertain done")
	})
}

func TestPeriodicTimerOutlivesItsRestoreMark(t *testing.T) {
	t.Parallel()
	tick := func(id, then string) string {
		return `{"calls":[{"id":"` + id + `","tool":"pay","args":"` + id + `"}],"commands":[{"in":"3s","type":"do","data":` + then + `}]}`
	}
	for _, retry := range []bool{false, true} {
		t.Run(map[bool]string{false: "after the lost time", true: "after a retry"}[retry], func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				w.stop()
				w.submit("r", tick("c1", tick("c2", tick("c3", "{}"))))
				w.restore(5*time.Second, false)
				if retry {
					w.decide(admin.RetryCall, "c1")
					w.pass(7 * time.Second)
					w.want("c1:done c2:done c3:done", "c1 c2 c3", "c1:ok c2:ok c3:ok")
					return
				}
				w.pass(7 * time.Second)
				w.want("c1:uncertain c2:uncertain c3:pending", "", "")
			})
		})
	}
}

func TestResentCommandCausesAnUncertainCall(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		command := func(lsn int64, run, call string) ingress.Inbound {
			return ingress.Inbound{Tenant: "default", Agent: "a", Run: run, ID: "pr:" + call, Type: "do", Data: []byte(callsOf(call + " pay")), FromNode: "n2", LSN: lsn,
				Occurred: time.Now().UnixMicro()}
		}
		before := command(1, "t", "t1")
		_, err := executor.Receive(w.Context(), w.store, []ingress.Inbound{before})
		w.must(err)
		w.settle()
		old := command(2, "r", "c1")
		w.restore(time.Second, false)
		_, err = executor.Receive(w.Context(), w.store, []ingress.Inbound{old, command(3, "s", "s1")})
		w.must(err)
		w.settle()
		w.equal("statuses", []string{w.call("t1").Status, w.call("c1").Status, w.call("s1").Status}, "done uncertain done")
	})
}

func TestTickFromBeforeTheRestoreCausesAnUncertainCall(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		spec, err := schedule.Parse("@every 10s")
		w.must(err)
		w.steps.Schedules = []executor.Schedule{{Spec: spec, Agent: "a", Run: "r"}}
		w.agent = func(_ context.Context, s agent.Step) (e agent.Effects, _ error) {
			if s.Input.Type != agent.TypeCallResult {
				e.Calls = []agent.Call{{ID: "c", Tool: "pay"}}
			}
			return e, nil
		}
		w.restart()
		w.restore(15*time.Second, false)
		w.pass(5 * time.Second)
		w.want("c:uncertain c:pending", "", "")
	})
}

func TestStaleCopyStartsNoCalls(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.exec("UPDATE meta SET outdated = 'the broker has seen later shipments'")
		w.send("r", callsOf("c1 pay"))
		w.want("c1:pending", "", "")
		w.contains("health", w.runner.Degraded(), "older copy")
	})
}

func TestDecisionAboutARunOfTheBackupCausesAnUncertainCall(t *testing.T) {
	t.Parallel()
	call := callsOf("c1 pay")
	cancel := func(w *world, run string) error {
		_, err := admin.Cancel(w.Context(), w.store, "default", run, call)
		return err
	}
	rewind := func(w *world, run string) error {
		if _, err := admin.Rewind(w.Context(), w.store, "default", run, 1, ""); err != nil {
			return err
		}
		_, err := admin.Resume(w.Context(), w.store, "default", run, "")
		return err
	}

	for name, decide := range map[string]func(*world, string) error{"cancel": cancel, "rewind": rewind} {
		for _, rolledBack := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				test(t, runner.Options{}, func(w *world) {
					first := `{"cancellable":true,"next":"continue","state":{"then":` + call + `}}`
					w.send("r", first)
					w.restore(time.Second, rolledBack)
					w.send("new", first)

					for run, want := range map[string]string{"r": "uncertain", "new": "done"} {
						w.must(decide(w, run))
						w.settle()
						w.equal("call of "+run, []string{w.call("c1").Status}, want)
					}

					w.send("r", callsOf("c2 pay parallel"))
					w.equal("later call", []string{w.call("c2").Status}, "done")
				})
			})
		}
	}
}
