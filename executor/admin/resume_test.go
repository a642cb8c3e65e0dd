package admin_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

func TestResumeContinuesAPausedRun(t *testing.T) {
	t.Parallel()
	m := failByID{"1": agent.Retryable}
	o := noBackoff
	o.MaxContinue = 3
	n := newFailingNode(t, m, o)
	n.Send("a", "r", "1", "{}")
	n.Send("a", "r", "2", "{}")
	n.Send("a", "c", "1", "{}")
	delete(m, "1")
	n.Settle()
	m["1"] = agent.Retryable
	n.Send("a", "p", "1", "{}")
	n.Settle()
	n.MustBe("p", "paused", "")
	out, err := admin.Resume(t.Context(), n.Store(), "d", "p", "mended")
	if err != nil || out.Was != "paused" || out.Step != 0 || out.LSN != 3 {
		t.Fatalf("%+v, %v", out, err)
	}
	_, err = admin.Resume(t.Context(), n.Store(), "d", "p", "")
	if !errors.Is(err, executor.ErrConflict) || !strings.Contains(err.Error(), "run p is ready, not paused") {
		t.Errorf("second resume: got %v, want ErrConflict", err)
	}
	if in, err := query.FindInput(t.Context(), n.Store(), "d", "p", "1"); err != nil || in.Attempts != 0 || in.State != query.InputPending {
		t.Errorf("%+v, %v", in, err)
	}
	n.Settle() // uses up all attempts again
	if d := n.Show("p"); d.Status != "paused" || d.Attempts != 5 {
		t.Errorf("%+v", d.RunInfo)
	}
	clear(m)
	n.Must(admin.Resume(t.Context(), n.Store(), "d", "p", ""))
	n.Settle()
	n.MustBe("p", "idle", "1")
	got := n.Value("SELECT group_concat(CAST(data AS TEXT)) FROM outbox WHERE type = ?", record.TypeRunResumed)
	if got != `{"reason":"mended"},{"reason":"by an operator"}` {
		t.Errorf("events: %s", got)
	}
	n.WantAudit(t, "resume d/p mended", "resume d/p by an operator")
	n.Rewind("p", 0)
	n.Settle()
	n.MustBe("p", "idle", "null")
}

// Resume resets the count of steps without input.
func TestResumeAfterTooManyContinues(t *testing.T) {
	t.Parallel()
	o := noBackoff
	o.MaxContinue = 3
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		e, err := scripted(ctx, s)
		if e.Next = agent.Continue; s.Number >= 5 {
			e.Next = agent.Wait
		}
		return e, err
	}), o)
	n.Send("a", "r", "1", "{}")
	n.Settle()
	n.MustBe("r", "paused", "3")
	n.Must(admin.Resume(t.Context(), n.Store(), "d", "r", ""))
	n.Settle()
	n.MustBe("r", "idle", "5")
}

func TestReopenedRunAcceptsInputs(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "f", "1", `{"next": "fail"}`)
	n.Send("a", "r", "1", "{}")
	n.Send("a", "r", "2", `{"next": "done", "commands": [{"type": "t", "id": "c", "data": {}}]}`)
	n.Send("a", "r", "3", "{}")
	n.Settle()
	n.MustBe("r", "done", "2")
	command := validate.CommandIDPrefix + "n1/d/r/c"
	if got := n.Inputs("r"); got != "1 consumed, 2 consumed, 3 pending, "+command+" dead" {
		t.Fatalf("inputs: %s", got)
	}
	if in, err := query.FindInput(t.Context(), n.Store(), "d", "r", "3"); err != nil || in.Reason != "its run is done" {
		t.Errorf("%+v, %v", in, err)
	}
	out, err := admin.Reopen(t.Context(), n.Store(), "d", "r", "not yet")
	if err != nil || out.Was != "done" || out.Step != 2 {
		t.Fatalf("%+v, %v", out, err)
	}
	_, err = admin.Reopen(t.Context(), n.Store(), "d", "r", "")
	if !errors.Is(err, executor.ErrConflict) || !strings.Contains(err.Error(), "run r is ready, not done") {
		t.Errorf("second reopen: got %v, want ErrConflict", err)
	}
	if _, err := admin.Reopen(t.Context(), n.Store(), "d", "f", ""); err != nil {
		t.Errorf("reopen of a failed run: %v", err)
	}
	n.Requeue(n.Row("r", command))
	n.Send("a", "r", "4", "{}")
	n.Settle()
	if got := strings.Join(n.StepInputs("r"), " "); got != "1 2 3 "+command+" 4" {
		t.Errorf("steps consumed %s, want all inputs in order of arrival", got)
	}
	n.MustBe("r", "idle", "5")
	n.MustBe("f", "idle", "1")
	if got := strings.Join(n.Exported("r"), ", "); got != "1 postrider.run.started, 2 postrider.run.done, 3 postrider.run.resumed" {
		t.Errorf("records: %s", got)
	}
	got := n.Value("SELECT CAST(data AS TEXT) FROM outbox WHERE type = ?", record.TypeRunResumed)
	if got != `{"reason":"reopened: not yet"}` {
		t.Errorf("event: %s", got)
	}

	// After a rewind to a later step, the run continues. After a rewind to the step that ended it, the run has ended again
	// and can be reopened again.
	n.Rewind("r", 4)
	n.Settle()
	n.MustBe("r", "idle", "4")
	n.Rewind("r", 2)
	n.MustBe("r", "done", "2")
	if got := n.Inputs("r"); got != "1 consumed, 2 consumed, 3 consumed, "+command+" pending, 4 consumed" {
		t.Errorf("inputs: %s", got)
	}
	n.Must(admin.Reopen(t.Context(), n.Store(), "d", "r", ""))
	n.Settle()
	n.MustBe("r", "idle", "3")
	n.Rewind("r", 1)
	n.Settle()
	n.MustBe("r", "idle", "1")
}

func TestResumeAndReopenRejectInvalidRequests(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", "{}")
	n.Settle()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := runstate.NodeHead(ctx, tx, "d")
		return err
	})
	before := dump(t, n.Store(), false)
	type action = func(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (admin.Resumed, error)
	for name, do := range map[string]action{"resume": admin.Resume, "reopen": admin.Reopen} {
		for _, c := range []struct {
			tenant, run, reason string
			is                  error
			want                string
		}{
			{"d", "nobody", "", executor.ErrNotFound, "tenant d has no run nobody"},
			{"e", "r", "", executor.ErrNotFound, "tenant e has no run r"},
			{"d", record.NodeRun, "", executor.ErrNotFound, "has no run ~node"},
			{"d", "r", "", executor.ErrConflict, "run r is idle, not "},
			{"d", "r", "a\nb", executor.ErrInvalid, "invalid reason"},
		} {
			_, err := do(t.Context(), n.Store(), c.tenant, c.run, c.reason)
			if !errors.Is(err, c.is) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s %+v: %v", name, c, err)
			}
		}
	}
	mustEqual(t, "after rejected requests", dump(t, n.Store(), false), before)
}
