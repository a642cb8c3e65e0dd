package runner_test

import (
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/runner"
)

func TestWithdrawingLeavesAnIdempotentCallItsRetries(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}, Idempotent: []string{"pay"}}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 refund parallel"))
		outcome <- &agent.UncertainError{}
		w.send("r", with(callsOf("c4 refund"), `"withdraw":"unstarted"`))

		outcome <- nil
		w.pass(time.Second)
		w.want("c1:done c2:cancelled c3:cancelled c4:awaiting_approval", "c1 c1", "c2:cancelled c3:cancelled c1:ok")
	})
}

func TestCancellingUnstartedCallsLeavesAllOthers(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}, Idempotent: []string{"pay"}}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay", "c2 pay", "c3 refund parallel"))
		outcome <- &agent.UncertainError{}
		w.send("r", `{"cancel_unstarted":["c9","c2","c1"]}`)

		outcome <- nil
		w.pass(time.Second)
		w.want("c1:done c2:cancelled c3:awaiting_approval", "c1 c1", "c2:cancelled c1:ok")
	})
}

func TestWithdrawingUnapprovedCallsIncludesTheStepsOwn(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 refund", "c2 pay"))
		w.send("r", with(callsOf("c3 refund", "c4 pay"), `"withdraw":"unapproved"`))
		w.want("c1:cancelled c2:done c3:cancelled c4:done", "c2 c4", "c1:cancelled c3:cancelled c2:ok c4:ok")
		w.equal("events", w.events(w.call("c3")), "cancelled")
	})
}

func TestCancellingUnapprovedCallsLeavesAllOthers(t *testing.T) {
	test(t, runner.Options{Approve: []string{"refund"}}, func(w *world) {
		w.send("r", callsOf("c1 refund", "c2 pay", "c3 refund parallel"))
		w.send("r", with(callsOf("c4 refund", "c5 pay", "c6 refund"), `"cancel_unapproved":["c5","c4","c2","c1","c9"]`))
		w.want("c1:cancelled c2:done c3:awaiting_approval c4:cancelled c5:done c6:awaiting_approval", "c2 c5",
			"c1:cancelled c4:cancelled c2:ok c5:ok")
	})
}

func TestReplyCanWithdrawItsCallsAndEndTheRun(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		w.send("r", `{"withdraw":"unstarted","next":"fail"}`)
		w.equal("statuses", []string{w.run("r").Status, w.call("c1").Status}, "failed cancelled")
	})
}

func TestOlderCopyWithdrawsNothing(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.exec("UPDATE meta SET outdated = 'the broker has seen later shipments'")
		w.send("r", callsOf("c1 pay"))
		w.send("r", `{"withdraw":"unstarted"}`)
		w.want("c1:pending", "", "")
	})
}
