package admin_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/runstate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// batchSize is the number of dead letters that package admin handles in one transaction.
// TestKilledRequeueAndDropHandleEachDeadLetterOnce checks where the transactions end.
const batchSize = 200

// Operator actions do not treat the reserved run ~node as a run.
func TestReservedNodeRunIsHidden(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.Send("a", "r", "1", "{}")
	n.Settle()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := runstate.NodeHead(ctx, tx, "d")
		return err
	})
	list, err := query.Runs(t.Context(), n.Store(), "", "", "", 10)
	if err != nil || len(list) != 1 {
		t.Errorf("runs: %+v, %v", list, err)
	}
	for _, prefix := range []string{"", "~", "~n"} {
		names, err := query.RunNames(t.Context(), n.Store(), "d", "", prefix, 10)
		if err != nil || slices.Contains(names, record.NodeRun) {
			t.Errorf("names with %q: %v, %v", prefix, names, err)
		}
	}
	var at query.TailCursor
	for name, do := range map[string]func() error{
		"show":  func() error { _, err := query.Show(t.Context(), n.Store(), "d", record.NodeRun); return err },
		"steps": func() error { _, err := query.Steps(t.Context(), n.Store(), "d", record.NodeRun, 0, 1); return err },
		"chain": func() error { _, err := query.Chain(t.Context(), n.Store(), "d", record.NodeRun, 1); return err },
		"tail": func() error {
			_, err := query.Tail(t.Context(), n.Store(), "d", record.NodeRun, &at, 1, false)
			return err
		},
		"from": func() error { _, err := query.TailFrom(t.Context(), n.Store(), "d", record.NodeRun, 1); return err },
		"rewind": func() error {
			_, err := admin.Rewind(t.Context(), n.Store(), "d", record.NodeRun, 0, "")
			return err
		},
		"find": func() error { _, err := query.FindInput(t.Context(), n.Store(), "d", record.NodeRun, "1"); return err },
	} {
		if err := do(); !errors.Is(err, executor.ErrNotFound) {
			t.Errorf("%s: %v, want ErrNotFound", name, err)
		}
	}
}

// An operator acts from another process while the node runs. With any timing, each input is consumed once or dropped, and
// each run's steps stay consistent.
func TestOperatorActionsOnARunningNode(t *testing.T) {
	t.Parallel()
	var tries atomic.Int64
	o := noBackoff
	o.MaxAttempts, o.Poll = 2, 5*time.Millisecond
	n := newNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		switch i := tries.Add(1); {
		case i%3 == 0:
			return agent.Effects{}, &agent.Error{Code: agent.Terminal, Message: "no"}
		case i%2 == 0:
			return agent.Effects{}, errors.New("not now")
		}
		return scripted(ctx, s)
	}), o)
	const runs, each = 5, 12
	for i := range runs * each {
		n.Send("a", fmt.Sprint("r", i%runs), fmt.Sprint(i), "{}")
	}
	stop := n.Start(t)
	other := n.OpenSecondStore(t)
	r := rand.New(rand.NewPCG(1, 2))
	testkit.Eventually(t, "all inputs are consumed or dropped", func() bool {
		list, _, err := query.Inputs(t.Context(), other, query.InputFilter{Tenant: "d", States: append([]string{query.InputDead}, query.InputStates[:query.LiveStates]...), Limit: 1000})
		testkit.Must(t, err)
		for _, in := range list {
			var err error
			switch {
			case r.IntN(12) == 0:
				_, err = admin.Drop(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{in.Row}}, "")
			case in.State == query.InputDead:
				_, err = admin.Requeue(t.Context(), other, admin.Selection{Tenant: "d", Rows: []int64{in.Row}}, "")
			case in.State == query.InputPaused:
				_, err = admin.Resume(t.Context(), other, "d", in.Run, "")
			}
			if err != nil && !errors.Is(err, executor.ErrConflict) { // a conflict means that the node was faster
				t.Fatalf("input %d: %v", in.Row, err)
			}
		}
		// A run whose input was dropped stays ready until the node finds that it has no work.
		return len(list) == 0 && n.Value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0"
	})
	stop()
	consumed, dropped := n.Value("SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL AND ended_us IS NULL"), n.Value("SELECT count(*) FROM inbox WHERE outcome = 'dropped' AND consumed_branch IS NULL")
	steps := n.Value("SELECT count(*) FROM checkpoint c JOIN inbox i ON i.id = c.input AND i.consumed_branch = c.branch AND i.consumed_step = c.step")
	if all := n.Value("SELECT count(*) FROM checkpoint WHERE step > 0"); steps != consumed || all != consumed ||
		n.Value("SELECT ? + ?", consumed, dropped) != fmt.Sprint(runs*each) || dropped == "0" || consumed == "0" {
		t.Errorf("got %s consumed and %s dropped of %d inputs; %s of %s steps match a consumed input", consumed, dropped, runs*each, steps, all)
	}
	for i := range runs {
		run := fmt.Sprint("r", i)
		if d := n.Show(run); d.Status != "idle" || d.Step > 0 && string(d.State) != fmt.Sprint(d.Step) {
			t.Errorf("run %s is %s at step %d with state %s", run, d.Status, d.Step, d.State)
		}
	}
}
