package executor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/internal/runstate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// adminBatchSize is the number of dead letters that package admin handles in one transaction.
// TestKilledRequeueAndDropHandleEachDeadLetterOnce checks where the transactions end.
const adminBatchSize = 200

// failByID behaves like scripted, but fails each input whose ID is in the map, with the mapped code.
type failByID map[string]agent.Code

func (m failByID) Step(ctx context.Context, s agent.Step) (agent.Effects, error) {
	if s.Input != nil && m[s.Input.ID] != "" {
		return agent.Effects{}, &agent.Error{Code: m[s.Input.ID], Message: "no " + s.Input.ID}
	}
	return scripted(ctx, s)
}

func newFailingNode(t *testing.T, m failByID, o Options) *node {
	t.Helper()
	return newNode(t, map[string]agent.Agent{"a": m, "b": agent.Func(scripted)}, o)
}

// row returns the newest inbox row of an input.
func (n *node) row(run, id string) int64 {
	n.t.Helper()
	row, err := strconv.ParseInt(n.value("SELECT max(id) FROM inbox WHERE run_name = ? AND input_id = ?", run, id), 10, 64)
	if err != nil {
		n.t.Fatalf("run %s has no input %s: %v", run, id, err)
	}
	return row
}

func (n *node) requeue(rows ...int64) []admin.Handled {
	n.t.Helper()
	list, err := admin.Requeue(context.Background(), n.store, admin.Selection{Tenant: "d", Rows: rows}, "")
	if err != nil {
		n.t.Fatalf("requeue %v: %v", rows, err)
	}
	return list
}

func (n *node) drop(rows ...int64) {
	n.t.Helper()
	if _, err := admin.Drop(context.Background(), n.store, admin.Selection{Tenant: "d", Rows: rows}, ""); err != nil {
		n.t.Fatalf("drop %v: %v", rows, err)
	}
}

// inputs lists the IDs and states of all inputs of a run.
func (n *node) inputs(run string) string {
	n.t.Helper()
	list, more, err := query.Inputs(context.Background(), n.store, query.InputFilter{Tenant: "d", Run: run, States: query.InputStates, Limit: 100})
	if err != nil || more {
		n.t.Fatalf("inputs of %s: more %t, %v", run, more, err)
	}
	var out []string
	for _, in := range list {
		out = append(out, in.ID+" "+in.State)
	}
	return strings.Join(out, ", ")
}

func (n *node) wantAudit(t *testing.T, want ...string) {
	t.Helper()
	if got := n.value("SELECT group_concat(action || ' ' || subject || ' ' || COALESCE(detail, ''), ', ') FROM (SELECT * FROM audit ORDER BY id)"); got != strings.Join(want, ", ") {
		t.Errorf("audit: %s, want %s", got, strings.Join(want, ", "))
	}
}

// Operator actions do not treat the reserved run ~node as a run.
func TestReservedNodeRunIsHidden(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	n.send("a", "r", "1", "{}")
	n.settle()
	n.write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, err := runstate.NodeHead(ctx, tx, "d")
		return err
	})
	list, err := query.Runs(t.Context(), n.store, "", "", "", 10)
	if err != nil || len(list) != 1 {
		t.Errorf("runs: %+v, %v", list, err)
	}
	for _, prefix := range []string{"", "~", "~n"} {
		names, err := query.RunNames(t.Context(), n.store, "d", "", prefix, 10)
		if err != nil || slices.Contains(names, record.NodeRun) {
			t.Errorf("names with %q: %v, %v", prefix, names, err)
		}
	}
	var at query.TailCursor
	for name, do := range map[string]func() error{
		"show":  func() error { _, err := query.Show(t.Context(), n.store, "d", record.NodeRun); return err },
		"steps": func() error { _, err := query.Steps(t.Context(), n.store, "d", record.NodeRun, 0, 1); return err },
		"chain": func() error { _, err := query.Chain(t.Context(), n.store, "d", record.NodeRun, 1); return err },
		"tail": func() error {
			_, err := query.Tail(t.Context(), n.store, "d", record.NodeRun, &at, 1, false)
			return err
		},
		"from": func() error { _, err := query.TailFrom(t.Context(), n.store, "d", record.NodeRun, 1); return err },
		"rewind": func() error {
			_, err := admin.Rewind(t.Context(), n.store, "d", record.NodeRun, 0, "")
			return err
		},
		"find": func() error { _, err := query.FindInput(t.Context(), n.store, "d", record.NodeRun, "1"); return err },
	} {
		if err := do(); !errors.Is(err, ErrNotFound) {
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
		n.send("a", fmt.Sprint("r", i%runs), fmt.Sprint(i), "{}")
	}
	stop := n.start(t)
	other := n.openSecondStore(t)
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
			if err != nil && !errors.Is(err, ErrConflict) { // a conflict means that the node was faster
				t.Fatalf("input %d: %v", in.Row, err)
			}
		}
		// A run whose input was dropped stays ready until the node finds that it has no work.
		return len(list) == 0 && n.value("SELECT count(*) FROM run WHERE status <> 'idle'") == "0"
	})
	stop()
	consumed, dropped := n.value("SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL AND ended_us IS NULL"), n.value("SELECT count(*) FROM inbox WHERE outcome = 'dropped' AND consumed_branch IS NULL")
	steps := n.value("SELECT count(*) FROM checkpoint c JOIN inbox i ON i.id = c.input AND i.consumed_branch = c.branch AND i.consumed_step = c.step")
	if all := n.value("SELECT count(*) FROM checkpoint WHERE step > 0"); steps != consumed || all != consumed ||
		n.value("SELECT ? + ?", consumed, dropped) != fmt.Sprint(runs*each) || dropped == "0" || consumed == "0" {
		t.Errorf("got %s consumed and %s dropped of %d inputs; %s of %s steps match a consumed input", consumed, dropped, runs*each, steps, all)
	}
	for i := range runs {
		run := fmt.Sprint("r", i)
		if d := n.show(run); d.Status != "idle" || d.Step > 0 && string(d.State) != fmt.Sprint(d.Step) {
			t.Errorf("run %s is %s at step %d with state %s", run, d.Status, d.Step, d.State)
		}
	}
}
