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
