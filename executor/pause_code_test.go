package executor

import (
	"context"
	"fmt"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
)

func TestPauseCodeKeepsTheInput(t *testing.T) {
	t.Parallel()
	var requests []agent.Step
	o := noBackoff
	o.DeadLetter, o.MaxAttempts = true, 1
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if requests = append(requests, s); len(requests) == 1 {
			return agent.Effects{}, fmt.Errorf("secret: %w", &agent.Error{Code: agent.Pause, Message: "why", Detail: "stack"})
		}
		return adder(ctx, s)
	}), o)
	n.Send("a", "r", "first", "{}")
	n.Send("a", "r", "second", "{}")
	n.settle()

	if d := n.Show("r"); d.Status != "paused" || d.Pending != 2 || d.Dead != 0 || len(requests) != 1 {
		t.Fatalf("after %d requests, the run is %+v", len(requests), d)
	}
	n.WantValue("SELECT data FROM outbox WHERE type = 'postrider.run.paused'", `{"reason":"why"}`)

	if _, err := admin.Resume(t.Context(), n.store, "d", "r", ""); err != nil {
		t.Fatal(err)
	}
	n.settle()
	n.MustBe("r", "idle", "2")
	if requests[1].ID() != requests[0].ID() {
		t.Errorf("step %s follows the paused step %s", requests[1].ID(), requests[0].ID())
	}
}

func TestCheckpointReproducesTheRequest(t *testing.T) {
	t.Parallel()
	var last agent.Step
	n := newNode(t, singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if last = s; s.Input.ID == "retried" && s.Attempt == 1 {
			return agent.Effects{}, &agent.Error{Code: agent.Retryable, Message: "no"}
		}
		return agent.Effects{Cancellable: true}, nil
	}), noBackoff)
	check := func() {
		t.Helper()
		n.settle()
		got := n.Value(`SELECT format('%d %s %d %s', (started_us + now_delta_us) * 1000, iif(cancelled, 'true', 'false'),
			COALESCE(attempt, 1), last_error) FROM checkpoint ORDER BY id DESC`)
		if want := fmt.Sprint(last.Now.UnixNano(), last.Cancelled, last.Attempt, " ", last.LastError); got != want {
			t.Errorf("step %d is stored as %q, want %q", last.Number, got, want)
		}
	}

	n.Send("a", "r", "plain", "{}")
	check()
	n.Send("a", "r", "retried", "{}")
	check()
	n.stop(admin.Cancel, "r")
	check()
	if !last.Cancelled {
		t.Error("the last step is not the cancellation")
	}
}
