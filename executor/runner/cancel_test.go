package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/test/testsize"
)

func cancelOf(ids ...string) string {
	list, _ := json.Marshal(ids)
	return `{"cancel_calls":` + string(list) + `}`
}

// busyError is what an HTTP tool reports for status 503.
type busyError struct{}

func (busyError) Error() string { return "503 Service Unavailable" }
func (busyError) CallReceived() {}

func (w *world) conflicts(what string, err error) {
	w.Helper()
	if !errors.Is(err, executor.ErrConflict) {
		w.Fatalf("%s: got %v, want a conflict", what, err)
	}
}

func TestCancelledCallIsNotPerformedAfterALateApproval(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 refund", "c3 refund"))
		w.send("r", cancelOf("c2", "c1", "c1", "no such call"))
		w.want("c1:cancelled c2:cancelled c3:done", "c3", "c1:cancelled c2:cancelled c3:ok")
		w.equal("events", w.events(w.call("c1")), "awaiting_approval cancelled")

		_, err := admin.ApproveCall(w.Context(), w.store, w.call("c1").ID, "")
		w.conflicts("a late approval", err)
		w.send("r", cancelOf("c1", "c3")) // finished calls get no second result
		w.want("c1:cancelled c2:cancelled c3:done", "c3", "c1:cancelled c2:cancelled c3:ok")
	})
}

func TestCancellingAppliesToTheRunsOwnEarlierCalls(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("s", callsOf("c pay"))
		w.send("r", callsOf("c pay"))
		w.send("r", callsOf("c pay"))
		w.send("r", with(callsOf("c refund"), `"cancel_calls":["c"]`))
		w.want("c:awaiting_approval c:cancelled c:cancelled c:done", "c", "c:cancelled c:cancelled c:ok")
	})
}

func TestReplyCanCancelItsCallsAndEndTheRun(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.send("r", with(cancelOf("c1", "c2"), `"next":"done"`))
		w.want("c1:cancelled c2:cancelled", "", "")
		w.equal("status", []string{w.run("r").Status}, "done")

		w.rewind(1)
		w.want("c1:cancelled c2:cancelled", "", "c1:cancelled c2:cancelled")
	})
}

func TestRefusedReplyCancelsNothing(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.send("r", with(cancelOf("c1"), `"next":"done"`))
		w.want("c1:awaiting_approval c2:awaiting_approval", "", "")
		w.contains("error", w.run("r").LastError, "unfinished calls (1)")
		w.contains("error", w.run("r").LastError, "this reply has cancelled nothing")
	})
}

func TestCancelThatIsMeantForACallCausesAWarning(t *testing.T) {
	const warning = "a reply's cancel names an unfinished call, but applies only to commands; use cancel_calls"
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", with(callsOf("c1 pay", "c2 pay"), `"commands":[{"id":"c1","type":"do","in":"1h"}]`))
		w.send("r", `{"cancel":["c1","c2","other"],"cancel_calls":["c2"]}`)
		w.equal("warnings", []string{fmt.Sprint(w.store.Warnings(warning))}, "0")

		w.send("r", `{"cancel":["c1"]}`)
		w.equal("warnings", []string{fmt.Sprint(w.store.Warnings(warning))}, "1")
		w.want("c1:awaiting_approval c2:cancelled", "", "c2:cancelled")
	})
}

// A cancellation and an expiry have the same effect on a call whose attempt has begun.
func TestStoppedCallThatHasStarted(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"cancelled", "expired"} {
		for name, c := range map[string]struct {
			err              error
			status, received string
		}{
			"succeeds":       {nil, "done", "c1:ok"},
			"fails":          {errRefused, "done", "c1:error"},
			"misses a tool":  {errDown, "cancelled", "c1:" + how},
			"loses a result": {errLost, "uncertain", ""},
			"gets 503":       {&agent.OutageError{Err: busyError{}}, "uncertain", ""},
		} {
			t.Run(how+" "+name, func(t *testing.T) {
				test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
					outcome := w.block()
					if how == "cancelled" {
						w.send("r", callsOf("c1 pay"))
						w.send("r", cancelOf("c1"))
					} else {
						w.send("r", callsOf("c1 pay 1s"))
						w.pass(2 * time.Second)
					}
					w.want("c1:started", "c1", "")

					outcome <- c.err
					w.pass(time.Minute)
					w.restart()
					w.want("c1:"+c.status, "c1", c.received)
				})
			})
		}
	}
}

func TestStoppedCallThatMayHaveRunIsUncertain(t *testing.T) {
	t.Parallel()
	for name, err := range map[string]error{
		"lost result": errLost,
		"503":         &agent.OutageError{Err: busyError{}, RetryAfter: time.Minute},
	} {
		for _, how := range []string{"cancelled", "expired"} {
			t.Run(how+" after "+name, func(t *testing.T) {
				test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
					w.behave(func(context.Context, agent.ToolRequest) (json.RawMessage, error) {
						w.behave(fail(errDown)) // so the call waits as pending
						return nil, err
					})
					w.send("r", callsOf("c1 pay 10s"))
					if how == "cancelled" {
						w.send("r", cancelOf("c1"))
					}
					w.pass(10 * time.Second)
					w.contains("error", w.call("c1").Error, how+", but it may have had its effect already; before that: ")

					attempts := len(w.performed())
					w.behave(nil)
					w.restart()
					w.pass(time.Duration(testsize.Full(3, 60)) * time.Minute) // longer than RetryAfter
					w.equal("call", []string{w.call("c1").Status, fmt.Sprint(len(w.performed()) - attempts)}, "uncertain 0")

					w.decide(admin.RetryCall, "c1") // the operator has the last word
					w.equal("call", []string{w.call("c1").Outcome, fmt.Sprint(len(w.performed()) - attempts)}, "ok 1")
				})
			})
		}
	}
}

func TestCancelledCallIsNotRepeatedAfterACrash(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
		w.block()
		w.send("r", callsOf("c1 pay"))
		w.send("r", cancelOf("c1"))
		w.stop()
		w.exec("UPDATE call SET status = 'started'") // as after a kill
		w.behave(nil)
		w.restart()
		w.want("c1:uncertain", "c1", "")
	})
}

func TestUncertainCallStaysUncertain(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay 1s"))
		w.send("r", cancelOf("c1"))
		w.pass(time.Minute)
		w.want("c1:uncertain", "c1", "")
		w.resolve("c1", "1")
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestCopyOfADatabaseNeverClaimsThatACallDidNotRun(t *testing.T) {
	t.Parallel()
	t.Run("restored", func(t *testing.T) {
		test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
			w.send("r", callsOf("c1 pay", "c2 pay 5s"))
			w.restore(time.Minute, false)
			w.send("r", cancelOf("c1"))
			w.want("c1:uncertain c2:uncertain", "", "")
		})
	})
	t.Run("outdated", func(t *testing.T) {
		test(t, runner.Options{}, func(w *world) {
			w.exec("UPDATE meta SET outdated = 'the broker has seen later shipments'")
			w.send("r", callsOf("c1 pay", "c2 pay 5s"))
			w.send("r", cancelOf("c1"))
			w.pass(time.Minute)
			w.want("c1:uncertain c2:pending", "", "")
		})
	})
}

func TestRewindRedeliversACancellationAndRevivesNoCall(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 pay 5s"))
		w.send("r", cancelOf("c1"))
		w.pass(5 * time.Second)
		for range 2 {
			w.rewind(1)
			w.want("c1:cancelled c2:cancelled", "", "c1:cancelled c2:expired")
			w.equal("events", w.events(w.call("c1")), "awaiting_approval cancelled")
		}
	})
}

func TestCallExpiresWhereverItWaits(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.tools["pay"] = fail(errDown)
		w.restart()
		w.send("r", callsOf("down pay 3s", "approval refund 2s", "behind echo 1s", "later refund 1h"))
		w.want("down:pending approval:awaiting_approval behind:pending later:awaiting_approval", "", "")
		w.pass(time.Second)
		w.want("down:pending approval:awaiting_approval behind:cancelled later:awaiting_approval", "", "behind:expired")
		w.pass(2 * time.Second)
		w.decide(admin.ApproveCall, "later")
		w.want("down:cancelled approval:cancelled behind:cancelled later:done", "later",
			"behind:expired approval:expired down:expired later:ok")
		w.equal("events", w.events(w.call("approval")), "awaiting_approval cancelled")
	})
}

func TestCallExpiresWhileTheNodeIsStopped(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay 1m", "c2 pay 1m"))
		w.stop()
		w.decide(admin.ApproveCall, "c1")
		w.pass(time.Minute)
		_, err := admin.ApproveCall(w.Context(), w.store, w.call("c2").ID, "")
		w.conflicts("a late approval", err)

		w.restart()
		w.want("c1:cancelled c2:cancelled", "", "c1:expired c2:expired")
	})
}

// slowStart is a tool that takes a while to become ready.
type slowStart struct{ agent.Tool }

func (slowStart) Ready(context.Context) error {
	<-time.After(3 * time.Second)
	return nil
}

func TestCallThatIsStoppedWhileItsToolStartsIsNotPerformed(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.tools["pay"] = slowStart{w.tools["pay"]}
		w.restart()
		w.send("r", callsOf("c1 pay parallel 1s", "c2 pay parallel", "c3 pay parallel"))
		w.send("r", cancelOf("c2"))
		w.pass(time.Minute)
		w.want("c1:cancelled c2:cancelled c3:done", "c3", "c2:cancelled c1:expired c3:ok")
	})
}

// Calls expire in batches, so some are still pending when the runner looks for calls to start.
func TestManyCallsExpireAtOnce(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		pay := w.tools["pay"]
		w.tools["pay"] = fail(errDown)
		w.restart()
		var list []string
		for i := range 30 {
			list = append(list, fmt.Sprintf("c%d pay parallel 1m", i))
		}
		for i := range 10 {
			w.submit(fmt.Sprint("r", i), callsOf(list...))
		}
		w.settle()
		w.stop()

		w.pass(time.Minute)
		w.tools["pay"] = pay
		w.restart()
		w.equal("outcomes", w.column("SELECT outcome || ' ' || count(*) FROM call GROUP BY outcome"), "expired 300")
	})
}
