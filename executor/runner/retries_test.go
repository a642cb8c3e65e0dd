package runner_test

import (
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
)

// testRetries runs body with the idempotent tool pay, and with polls that let hours pass quickly.
func testRetries(t *testing.T, body func(w *world)) {
	t.Helper()
	test(t, runner.Options{Idempotent: []string{"pay"}, Poll: time.Minute}, func(w *world) {
		w.steps.Poll = time.Minute
		w.restart()
		body(w)
	})
}

// pay makes the call c1, whose first attempt has an unknown outcome.
func (w *world) pay() {
	w.behave(fail(errLost))
	w.submit("r", callsOf("c1 pay"))
	w.restart()
	w.want("c1:pending", "c1", "")
}

func (w *world) wantStatus(status string) {
	w.Helper()
	w.equal("status", []string{w.call("c1").Status}, status)
}

func (w *world) stuck() string { return strings.Join(w.runner.Stuck(w.Context()), "; ") }

func TestIdempotentCallOutlastsAFailingProvider(t *testing.T) {
	testRetries(t, func(w *world) {
		w.pay()
		w.pass(5 * time.Second)
		w.equal("health after four attempts", []string{w.stuck()}, "")
		w.pass(9 * time.Second)
		w.contains("health after five attempts", w.stuck(), "tool pay has left the outcome of 5 or more attempts unknown")

		w.behave(nil)
		w.pass(2 * time.Second)
		w.want("c1:done", "c1 c1 c1 c1 c1 c1", "c1:ok")
		w.equal("health after the result", []string{w.stuck()}, "")
		for _, r := range w.performed() {
			if r.Key != w.call("c1").ID || !r.Idempotent {
				w.Errorf("request %+v", r)
			}
		}
	})
}

func TestOperatorNeedNotWaitForTheEndOfTheRetries(t *testing.T) {
	testRetries(t, func(w *world) {
		w.pay()
		w.stop()
		w.resolve("c1", `"receipt"`)
		w.restart()
		w.want("c1:done", "c1", "c1:ok")
	})
}

func TestRetriesEndAnHourAfterTheFirstAttempt(t *testing.T) {
	testRetries(t, func(w *world) {
		w.pay()
		w.pass(59 * time.Minute)
		w.wantStatus("pending")
		w.pass(time.Minute)
		w.wantStatus("uncertain")
		w.contains("health", w.stuck(), w.call("c1").ID)

		attempts := len(w.performed())
		w.behave(nil)
		w.restart()
		w.pass(time.Hour)
		if w.wantStatus("uncertain"); len(w.performed()) != attempts {
			w.Error("the call was retried after its hour")
		}

		// An operator's retry has an hour of its own.
		w.behave(fail(errLost))
		w.decide(admin.RetryCall, "c1")
		w.pass(30 * time.Minute)
		w.behave(nil)
		w.pass(2 * time.Minute)
		w.wantStatus("done")
	})
}

// The provider may have forgotten the key by then, and would take a retry for a new payment.
func TestNoRetryStartsAfterTheHour(t *testing.T) {
	t.Parallel()
	for name, loseAnHour := range map[string]func(w *world){
		"downtime": func(w *world) {
			w.pay()
			w.stop()
			w.pass(time.Hour)
		},
		"downtime of a call that was stored without an end": func(w *world) {
			w.pay()
			w.stop()
			w.exec("UPDATE call SET expires_us = NULL")
			w.pass(time.Hour + time.Second)
		},
		"crash": func(w *world) {
			w.pay()
			w.stop()
			w.exec("UPDATE call SET status = 'started', failures = 0, expires_us = NULL")
			w.pass(time.Hour + time.Second)
		},
		"outage": func(w *world) {
			w.pay()
			w.behave(fail(errDown))
			w.pass(time.Hour)
		},
		"restore": func(w *world) {
			w.behave(fail(errDown))
			w.submit("r", callsOf("c1 pay"))
			w.restart()
			w.stop()
			w.behave(nil)
			w.restore(time.Hour+time.Minute, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			testRetries(t, func(w *world) {
				loseAnHour(w)
				w.behave(nil)
				w.restart()
				w.pass(2 * time.Minute)
				w.wantStatus("uncertain")
			})
		})
	}
}

func TestHourOfRetriesBeginsWithAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, err := range map[string]error{"unreachable": errDown, "status 503": &agent.OutageError{Err: busyError{}}} {
		t.Run(name, func(t *testing.T) {
			testRetries(t, func(w *world) {
				w.behave(fail(err))
				w.submit("r", callsOf("c1 pay"))
				w.restart()
				w.stop()
				w.pass(2 * time.Hour)

				w.behave(fail(errLost))
				w.restart()
				w.pass(10 * time.Minute)
				w.behave(nil)
				w.pass(2 * time.Minute)
				w.wantStatus("done")
			})
		})
	}
}
