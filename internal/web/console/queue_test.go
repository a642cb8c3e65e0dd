package console_test

import (
	"context"
	"testing"

	"postrider/agent"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// queue stores inputs without waiting for them, and then makes all inputs an hour older.
func (s *site) queue(agentName, run string, types ...string) {
	s.t.Helper()
	for _, typ := range types {
		_, err := s.Send(s.t.Context(), node.Input{Agent: agentName, Run: run, Type: typ})
		must(s.t, err)
	}
	must(s.t, s.Store().Write(s.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE inbox SET due_us = due_us - 3600e6")
		return err
	}))
}

func TestPausedRunIsResumedWithoutItsOldInputs(t *testing.T) {
	s := newSite(t, nil)
	s.send("r", "retryable", "1")
	s.queue("a", "r", "old", "old")
	s.send("r", "fresh", "7")

	s.await("/", "4 pending inputs, the oldest due 60 min ago")
	s.get("/runs").wantText("60 min ago")
	s.get("/inputs/1").wantText("4 pending inputs")
	p := s.get("/runs/default/r").wantText("It has 4 pending inputs, the oldest due 60 min ago")
	for _, age := range []string{"", "5", "-1s"} {
		p.submit("Drop old inputs and resume", "drop_older", age).wantStatus(400)
	}

	p.submit("Drop old inputs and resume", "drop_older", "30 m").wantText("The run was resumed.")
	testkit.Eventually(t, "the fresh input is consumed", func() bool { return s.show("r").Pending == 0 })
	if d := s.show("r"); d.Step != 1 || string(d.State) != "7" {
		t.Errorf("the run is at step %d with the state %s", d.Step, d.State)
	}
	s.get("/audit").wantText("pending inputs older than 30m: 3")
}

func TestOverviewListsLagAndThenLeftoverInputs(t *testing.T) {
	started, finish := make(chan struct{}), make(chan struct{})
	s := newSite(t, func(o *node.Options) {
		o.Agents["slow"] = agent.Func(func(ctx context.Context, _ agent.Step) (agent.Effects, error) {
			close(started)
			select {
			case <-finish:
			case <-ctx.Done():
			}
			return agent.Effects{Next: agent.Done}, nil
		})
	})
	s.queue("slow", "r", "first")
	testkit.Receive(t, "the step starts", started)
	s.get("/").wantText("Nothing needs attention").wantNoText("falling behind")

	s.queue("slow", "r", "late")
	s.await("/", "Its oldest input became due 60 min ago").
		wantText("agent slow is falling behind: an input of run default/r has been due for 1h")

	close(finish)
	s.await("/", "The run is done, and left 1 input pending").wantNoText("falling behind")
	first, second := s.get("/runs/default/r"), s.get("/runs/default/r")
	first.submit("Drop pending inputs").wantText("Dropped.")
	second.submit("Drop pending inputs").wantText("Nothing was dropped")
	s.get("/").wantText("Nothing needs attention")
}
