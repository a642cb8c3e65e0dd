package runner_test

import (
	"errors"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
)

func TestOnlyAFinalErrorEndsACallAfterAnUnknownAttempt(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(w *world, outcome chan<- error){
		"lost answer": func(_ *world, outcome chan<- error) { outcome <- &agent.UncertainError{} },
		"status 503":  func(_ *world, outcome chan<- error) { outcome <- &agent.OutageError{Err: busyError{}} },
		"timeout":     func(w *world, _ chan<- error) { w.pass(5 * time.Second) },
		"restart":     func(w *world, _ chan<- error) { w.restart() },
		"restore":     func(w *world, _ chan<- error) { w.restore(time.Second, false) },
	} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Idempotent: []string{"pay"}, Timeout: 5 * time.Second}, func(w *world) {
				outcome := w.block()
				w.send("r", callsOf("c1 pay"))
				lose(w, outcome)
				outcome <- errRefused
				w.pass(2 * time.Second)
				w.want("c1:started", "c1 c1 c1", "")

				outcome <- &agent.FinalError{Err: errors.New("declined")}
				w.settle()
				w.want("c1:done", "c1 c1 c1", "c1:error")
				w.equal("error and key", []string{w.results("r")[0].Error, w.performed()[2].Key}, "declined "+w.call("c1").ID)
			})
		})
	}
}

func TestErrorsAfterAnUnknownAttemptLeaveTheCallUncertain(t *testing.T) {
	testRetries(t, func(w *world) {
		w.pay()
		w.behave(fail(errRefused))
		w.pass(time.Hour)
		w.wantStatus("uncertain")
		w.contains("error", w.call("c1").Error, "may have had its effect, and the retry failed: conflict")

		w.decide(admin.RetryCall, "c1")
		w.pass(time.Hour + time.Minute)
		w.wantStatus("uncertain")
	})
}

func TestErrorAfterAnOutageEndsTheCall(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
		outcome := w.block()
		w.send("r", callsOf("c1 pay"))
		outcome <- &agent.OutageError{}
		outcome <- errRefused
		w.settle()
		w.want("c1:done", "c1 c1", "c1:error")
	})
}

func TestRejectionSaysNothingAboutTheLostHistory(t *testing.T) {
	test(t, runner.Options{Approve: []string{"pay"}, Idempotent: []string{"pay"}}, func(w *world) {
		w.send("r", callsOf("c1 pay"))
		w.restore(time.Second, false)
		w.decide(admin.RejectCall, "c1")
		w.restart()
		w.want("c1:uncertain", "", "")
	})
}

func TestRemovedToolSaysNothingAboutTheLostHistory(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.stop()
		w.submit("r", callsOf("c1 removed"))
		w.restore(time.Second, false)
		w.want("c1:uncertain", "", "")
	})
}
