package runner_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/runner"
	"postrider/internal/retry"
)

// survivingTool has a surviving process group for one call. Stopping it takes stopTime.
type survivingTool struct {
	agent.Tool
	key         string
	alive       atomic.Bool
	unstoppable bool
}

const stopTime = 5 * time.Second

func (s *survivingTool) SurvivingGroup(key string) (int, error) {
	if key == s.key && s.alive.Load() {
		return 42, nil
	}
	return 0, nil
}

func (s *survivingTool) StopSurvivors(ctx context.Context, _ string, mayFinish bool) error {
	if mayFinish || s.unstoppable || !retry.Sleep(ctx, stopTime) {
		return errors.New("it is still there")
	}
	s.alive.Store(false)
	return nil
}

// crashWithSurvivor restarts the node as if it had been killed during the call c1 of pay.
func (w *world) crashWithSurvivor(effects string, unstoppable bool) *survivingTool {
	w.block()
	w.send("r", effects)
	w.stop()
	w.exec("UPDATE call SET status = 'started'")
	w.behave(nil)

	tool := &survivingTool{Tool: w.tools["pay"], key: w.call("c1").ID, unstoppable: unstoppable}
	tool.alive.Store(true)
	w.tools["pay"] = tool
	w.restart()
	return tool
}

func TestRetryStartsAfterTheSurvivorsHaveEnded(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.crashWithSurvivor(callsOf("c1 pay"), false)
		w.contains("error", w.call("c1").Error, "process group 42 was still running")

		w.decide(admin.RetryCall, "c1")
		w.want("c1:pending", "c1", "")
		w.pass(stopTime)
		w.want("c1:done", "c1 c1", "c1:ok")
	})
}

func TestRetryIsUncertainAgainIfSurvivorsRemain(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		tool := w.crashWithSurvivor(callsOf("c1 pay"), true)
		w.decide(admin.RetryCall, "c1")
		w.contains("error", w.call("c1").Error, "not retried while process group 42")

		// They may have completed the call before they ended.
		tool.alive.Store(false)
		w.pass(time.Minute)
		w.want("c1:uncertain", "c1", "")

		w.decide(admin.RetryCall, "c1")
		w.want("c1:done", "c1 c1", "c1:ok")
	})
}

func TestIdempotentCallWaitsAloneForItsSurvivors(t *testing.T) {
	test(t, runner.Options{Idempotent: []string{"pay"}}, func(w *world) {
		tool := w.crashWithSurvivor(callsOf("c1 pay"), false)
		w.pass(20 * time.Second)
		w.send("s", callsOf("s1 pay"))
		w.want("c1:pending s1:done", "c1 s1", "")
		w.equal("degraded", []string{w.runner.Degraded()}, "")

		tool.alive.Store(false)
		w.pass(2 * time.Second)
		w.want("c1:done s1:done", "c1 s1 c1", "c1:ok")
	})
}

func TestCallThatExpiresBehindSurvivorsIsNotPerformed(t *testing.T) {
	for name, idempotent := range map[string][]string{"manual": nil, "automatic": {"pay"}} {
		t.Run(name, func(t *testing.T) {
			test(t, runner.Options{Idempotent: idempotent, Grace: time.Millisecond}, func(w *world) {
				tool := w.crashWithSurvivor(`{"calls":[{"id":"c1","tool":"pay","args":"c1","expires_in":"3s"}]}`, false)
				if idempotent == nil {
					w.decide(admin.RetryCall, "c1")
				}

				w.pass(stopTime)
				tool.alive.Store(false)
				w.pass(time.Minute)
				w.want("c1:uncertain", "c1", "")
				w.contains("error", w.call("c1").Error, "expired")
			})
		})
	}
}

func TestShutdownStartsNoCallBehindSurvivors(t *testing.T) {
	test(t, runner.Options{Grace: time.Minute}, func(w *world) {
		w.crashWithSurvivor(callsOf("c1 pay"), false)
		w.decide(admin.RetryCall, "c1")
		w.stop()
		w.want("c1:pending", "c1", "")
	})
}
