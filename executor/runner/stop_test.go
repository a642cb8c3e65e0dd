package runner_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/runner"
	"postrider/internal/retry"
)

func TestShutdownWaitsForTheGracePeriod(t *testing.T) {
	test(t, runner.Options{Grace: 30 * time.Second}, func(w *world) {
		w.behave(func(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
			retry.Sleep(ctx, map[string]time.Duration{"pay": 12 * time.Second, "refund": time.Hour}[r.Tool])
			return nil, ctx.Err()
		})
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.send("s", callsOf("s1 refund"))

		begin := time.Now()
		w.stop()
		if took := time.Since(begin); took != 30*time.Second {
			w.Errorf("the shutdown took %s", took)
		}
		w.want("c1:done c2:pending s1:uncertain", "c1 s1", "")
		w.contains("error", w.call("s1").Error, "--stop-timeout (30s)")
	})
}

// restartCause is the cause of a shutdown after which the node starts again.
type restartCause chan struct{}

func (restartCause) Error() string { return "restart" }

func (r restartCause) Abandoned() <-chan struct{} { return r }

func TestRestartInterruptsNoCallUntilItIsAbandoned(t *testing.T) {
	test(t, runner.Options{Grace: time.Second}, func(w *world) {
		w.behave(func(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
			retry.Sleep(ctx, map[string]time.Duration{"pay": 12 * time.Second, "refund": time.Hour}[r.Tool])
			return nil, ctx.Err()
		})
		w.send("r", callsOf("c1 pay"))
		w.send("s", callsOf("s1 refund"))

		cause := make(restartCause)
		time.AfterFunc(20*time.Second, func() { close(cause) })
		w.cause = cause
		w.stop()
		w.want("c1:done s1:uncertain", "c1 s1", "")
		w.contains("error", w.call("s1").Error, "--stop-timeout (1s)")
	})
}

// slowTool declares its own timeout.
type slowTool struct{ agent.Tool }

func (slowTool) DeclaredTimeout() time.Duration { return 2 * time.Minute }

func TestShutdownLetsEveryCallReachItsTimeout(t *testing.T) {
	test(t, runner.Options{}, func(w *world) {
		w.tools["pay"] = slowTool{w.tools["pay"]}
		w.restart()
		w.behave(func(ctx context.Context, _ agent.ToolRequest) (json.RawMessage, error) {
			retry.Sleep(ctx, 90*time.Second)
			return nil, ctx.Err()
		})
		w.send("r", callsOf("c1 pay", "c2 pay"))
		w.send("s", callsOf("s1 refund"))

		w.stop()
		w.want("c1:done c2:pending s1:uncertain", "c1 s1", "")
		w.contains("error", w.call("s1").Error, "did not finish within 1m0s")
	})
}

func TestHealthNamesAToolThatIgnoresItsTimeout(t *testing.T) {
	test(t, runner.Options{Timeout: time.Second}, func(w *world) {
		unlock := make(chan struct{})
		w.behave(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { <-unlock; return nil, nil })
		w.send("r", callsOf("c1 pay"))
		before := w.stuck()
		w.pass(6 * time.Second)
		during := w.stuck()
		close(unlock)
		w.settle()

		w.equal("health before and after", []string{before + w.stuck()}, "")
		w.contains("health", during, "tool pay has not returned from call "+w.call("c1").ID)
	})
}
