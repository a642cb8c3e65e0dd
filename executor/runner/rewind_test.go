package runner_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/runner"
)

func TestRewindCancelsUnstartedCallsAndListsTheOthers(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		outcome := w.block()
		w.send("r", callsOf("c2 pay", "c3 pay", "c4 refund"))
		dry, err := admin.Rewinding{Tenant: "default", Run: "r", DryRun: true}.Do(w.Context(), w.store)
		w.must(err)
		w.want("c1:done c2:started c3:pending c4:awaiting_approval", "c1 c2", "c1:ok")
		for _, out := range []admin.Rewound{dry, w.rewind(0)} {
			w.equal("performed", []string{fmt.Sprint(out.Calls, out.CancelledCalls)}, fmt.Sprintf("[{%s 1 pay done ok} {%s 3 pay started }] 2", w.call("c1").ID, w.call("c2").ID))
		}
		if _, err := admin.ApproveCall(w.Context(), w.store, w.call("c4").ID, ""); !errors.Is(err, executor.ErrConflict) {
			w.Errorf("approving a cancelled call: %v", err)
		}
		w.send("r", callsOf("c1 pay"))
		w.want("c1:done c2:started c3:cancelled c4:cancelled c1:pending", "c1 c2", "")
		close(outcome)
		w.settle()
		w.want("c1:done c2:done c3:cancelled c4:cancelled c1:done", "c1 c2 c1", "c1:ok")
		if p := w.performed(); p[0].Key == p[2].Key {
			w.Error("the call of the new branch has the key of the old one")
		}
	})
}

func TestRewindRedeliversTheResultOfAKeptCall(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.decide(admin.ApproveCall, "c1")
		for range 2 {
			w.rewind(1)
			w.want("c1:done c2:awaiting_approval", "c1", "c1:ok")
			w.equal("events", w.events(w.call("c1")), "awaiting_approval done")
		}
		w.decide(admin.ApproveCall, "c2")
		w.want("c1:done c2:done", "c1 c2", "c1:ok c2:ok")
		_, err := admin.Rewinding{Tenant: "default", Run: "r", AllInputs: true}.Do(w.Context(), w.store)
		w.must(err)
		w.settle()
		w.want("c1:done c2:done c1:awaiting_approval c2:awaiting_approval", "c1 c2", "") // an approval counts once
	})
}

func TestUncertainCallOfAnUndoneStepBlocksItsRun(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay"))
		w.rewind(0)
		w.behave(nil)
		w.send("r", callsOf("c2 pay"))
		w.restart()
		w.want("c1:uncertain c2:pending", "c1", "")
		w.equal("events", w.events(w.call("c1")), "uncertain")
		w.resolve("c1", "1")
		w.want("c1:done c2:done", "c1 c2", "c2:ok")
	})
}

func TestUndoneCallThatMissesItsToolIsCancelled(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay"))
		w.rewind(0)
		outcome <- errDown
		w.pass(5 * time.Second)
		w.want("c1:cancelled", "c1", "")
		w.equal("health", []string{w.runner.Degraded()}, "")
	})
}

func TestRemovingARunRemovesItsCalls(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		for range 3 {
			w.send("r", `{"calls":[{"tool":"pay"},{"tool":"pay"},{"tool":"pay"},{"tool":"pay"},{"tool":"pay"},{"tool":"pay"}]}`)
		}
		w.behave(fail(errLost))
		w.send("r", callsOf("c1 pay"))
		w.rewind(0)
		w.send("r", `{"next":"done"}`) // the agent does not know of c1
		ship := func() { w.exec("UPDATE branch SET shipped = exportable") }
		ship()
		_, err := admin.RemoveRun(w.Context(), w.store, "default", "r", "")
		w.contains("error", fmt.Sprint(err), "its call "+w.call("c1").ID+" is unfinished")
		w.resolve("c1", "1")
		ship()
		_, err = admin.RemoveRun(w.Context(), w.store, "default", "r", "")
		w.must(err)
		w.equal("rows", w.column("SELECT count(*) FROM call UNION ALL SELECT count(*) FROM inbox"), "0 0")
	})
}

func TestRetentionRemovesFinishedCallsOfPrunedSteps(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.steps.KeepSteps = 2
		w.send("r", callsOf("c1 pay", "c2 refund", "c3 refund"))
		for range 4 {
			w.send("r", "{}")
		}
		w.decide(admin.ApproveCall, "c2")
		w.exec("UPDATE branch SET shipped = exportable")
		w.restart()
		w.pass(2 * time.Minute)
		w.want("c2:done c3:awaiting_approval", "c1 c2", "c1:ok c2:ok")
		w.rewind(6)
		w.decide(admin.ApproveCall, "c3")
		w.want("c2:done c3:done", "c1 c2 c3", "c1:ok c2:ok c3:ok")
	})
}
