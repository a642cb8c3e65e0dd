package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/runner"
)

func (w *world) loseOutcomes() {
	w.behave(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
		return nil, &agent.UncertainError{Err: errors.New("connection reset")}
	})
}

// form returns the decision of an operator who looks at a call now.
func (w *world) form(id string) admin.Deciding {
	c := w.call(id)
	return admin.Deciding{ID: c.ID, ExpectVersion: c.Version()}
}

func (w *world) accepts(_ admin.Decided, err error) {
	w.Helper()
	w.must(err)
	w.settle()
}

func (w *world) refuses(_ admin.Decided, err error) {
	w.Helper()
	if !errors.Is(err, executor.ErrConflict) {
		w.Fatalf("got %v, want ErrConflict", err)
	}
}

func TestDecisionIsRefusedIfTheCallHasChanged(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"a retry is uncertain again": func(w *world) { w.accepts(w.form("c1").Retry(w.Context(), w.store)) },
		"a restore":                  func(w *world) { w.restore(time.Second, false) },
		"a rewind":                   func(w *world) { w.rewind(0) },
		"a cancellation":             func(w *world) { w.send("r", `{"cancel_calls":["c1"]}`) },
		"a retry that has not started": func(w *world) {
			w.stopRun(admin.Pause, "")
			w.accepts(w.form("c1").Retry(w.Context(), w.store))
		},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				w.loseOutcomes()
				w.send("r", callsOf("c1 pay"))
				stale := w.form("c1")

				change(w)
				w.refuses(stale.Retry(w.Context(), w.store))
				w.refuses(stale.Resolve(w.Context(), w.store, []byte("1")))
				w.refuses(stale.Fail(w.Context(), w.store, "no such payment"))

				current := w.form("c1")
				w.restart()
				w.accepts(current.Fail(w.Context(), w.store, "no such payment"))
			})
		})
	}
}

func TestApprovalFromBeforeARestoreIsRefused(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		stale := w.form("c1")
		w.restore(time.Second, false)
		w.decide(admin.RetryCall, "c1")

		w.refuses(stale.Approve(w.Context(), w.store))
		w.refuses(stale.Reject(w.Context(), w.store))
		w.accepts(w.form("c1").Approve(w.Context(), w.store))
		w.want("c1:done", "c1", "c1:ok")
	})
}

// refuseNull makes the run pause at the result null, and at any other for which also is true.
func (w *world) refuseNull(also func() bool) {
	w.agent = func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		var r agent.CallResult
		isResult := s.Input != nil && s.Input.Type == agent.TypeCallResult && json.Unmarshal(s.Input.Data, &r) == nil
		if isResult && r.Status == agent.CallOK && (string(r.Result) == "null" || also()) {
			return agent.Effects{}, &agent.Error{Code: agent.Pause, Message: "expected a string"}
		}
		return script(ctx, s)
	}
	w.restart()
}

func never() bool { return false }

func TestResultThatDoesNotFitCanBeReplaced(t *testing.T) {
	for name, meanwhile := range map[string]func(w *world){
		"at once":              func(*world) {},
		"after a resume":       (*world).resume,
		"after a rewind":       func(w *world) { w.rewind(1) },
		"after a restore":      func(w *world) { w.restore(time.Second, true) },
		"after a cancellation": func(w *world) { w.stopRun(admin.Cancel, "{}") },
		"after a second miss":  func(w *world) { w.resolve("c1", "null") },
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				w.refuseNull(never)
				w.loseOutcomes()
				w.send("r", with(callsOf("c1 pay"), `"cancellable":true`))
				stale := w.form("c1")
				w.resolve("c1", "null")
				meanwhile(w)

				w.refuses(stale.Fail(w.Context(), w.store, "no such payment"))
				w.refuses(w.form("c1").Retry(w.Context(), w.store))
				w.accepts(w.form("c1").Resolve(w.Context(), w.store, []byte(`"receipt"`)))
				w.want("c1:done", "c1", "c1:ok")
				w.equal("result", []string{string(w.results("r")[0].Result), w.run("r").Status}, `"receipt" idle`)
				w.refuses(w.form("c1").Resolve(w.Context(), w.store, []byte(`"other"`)))
			})
		})
	}
}

func TestReplacedResultKeepsAnOperatorsPause(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.refuseNull(never)
		w.loseOutcomes()
		w.send("r", callsOf("c1 pay"))
		w.resolve("c1", "null")
		w.stopRun(admin.Pause, "")

		w.accepts(w.form("c1").Fail(w.Context(), w.store, "no such payment"))
		w.wantRun("paused", 1, 1)
		w.resume()
		w.want("c1:done", "c1", "c1:error")
		w.equal("stored results", w.column("SELECT result FROM call WHERE result IS NOT NULL"), "")
	})
}

func TestOnlyAnUnusedResultOfAnOperatorCanBeReplaced(t *testing.T) {
	t.Run("used before a rewind", func(t *testing.T) {
		test(t, runner.Options{}, func(w *world) {
			w.loseOutcomes()
			w.send("r", callsOf("c1 pay"))
			w.resolve("c1", "1")
			w.refuseNull(func() bool { return true })
			w.rewind(1)

			w.wantRun("paused", 1, 1)
			w.refuses(w.form("c1").Resolve(w.Context(), w.store, []byte("2")))
		})
	})
	t.Run("returned by the tool", func(t *testing.T) {
		test(t, runner.Options{}, func(w *world) {
			w.refuseNull(func() bool { return true })
			w.send("r", callsOf("c1 pay"))

			w.wantRun("paused", 1, 1)
			w.refuses(w.form("c1").Fail(w.Context(), w.store, "no such payment"))
		})
	})
	t.Run("not yet tried", func(t *testing.T) {
		test(t, runner.Options{}, func(w *world) {
			w.loseOutcomes()
			w.send("r", callsOf("c1 pay"))
			w.stopRun(admin.Pause, "")
			w.resolve("c1", "1")
			w.refuses(w.form("c1").Resolve(w.Context(), w.store, []byte("2")))
		})
	})
}

func TestRewindPastACallLeavesTheRunPaused(t *testing.T) {
	for name, behave := range map[string]func(w *world){
		"done": func(*world) {}, "uncertain": (*world).loseOutcomes, "started": func(w *world) { w.block() },
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{}, func(w *world) {
				behave(w)
				w.send("r", "{}")
				w.send("r", `{"next":"continue","state":{"then":`+callsOf("c1 pay")+`}}`)

				out, err := admin.Rewind(w.Context(), w.store, "default", "r", 2, "")
				w.must(err)
				if !out.Paused || out.Resumes || len(out.Calls) != 1 {
					w.Fatalf("rewound: %+v", out)
				}
				w.contains("cause", w.run("r").LastError, "pay "+w.call("c1").ID)

				w.rewind(2) // which lists no call
				_, err = admin.ResumeAll(w.Context(), w.store, "", "", "")
				w.must(err)
				w.restart()
				w.wantRun("paused", 2, 0)

				w.resume()
				w.equal("calls", w.column("SELECT call_id FROM call"), "c1 c1")
			})
		})
	}
}

func TestRewindContinuesWithInputsOrWithoutAPerformedCall(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		w.send("r", callsOf("c2 refund"))
		if out := w.rewind(2); out.Paused {
			w.Fatalf("rewound: %+v", out)
		}

		out, err := admin.Rewinding{Tenant: "default", Run: "r", AllInputs: true}.Do(w.Context(), w.store)
		w.must(err)
		w.settle()
		if out.Paused || len(w.performed()) != 2 {
			w.Fatalf("rewound: %+v; performed: %v", out, w.performed())
		}
	})
}
