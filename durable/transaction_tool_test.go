package durable_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/test/testkit"
	"postrider/node"
)

var addItem = durable.NewTxTool("add", func(ctx context.Context, tx *durable.Tx, name string) (id int, err error) {
	err = tx.QueryRowContext(ctx, "INSERT INTO item (name) VALUES (?) RETURNING id", name).Scan(&id)
	tx.Emit("items", "item.added", name)

	switch name {
	case "declined":
		err = durable.Fail("declined")
	case "orphan":
		_, err = tx.Exec("INSERT INTO part VALUES (99)")
	}
	return id, err
})

// addsItem describes the outcome of its call.
func addsItem(add durable.Tool[string, int]) durable.WorkflowDef[string, string] {
	return durable.NewWorkflow("adds", func(w *durable.Workflow, name string) (string, error) {
		id, err := add.Call(w, name)
		if errors.Is(err, durable.ErrCancelled) {
			return "", err
		}
		return fmt.Sprint(id, " ", err, " ", errors.Is(err, durable.ErrConstraint)), nil
	})
}

func TestTxToolCommitsWithItsResultOrFails(t *testing.T) {
	t.Parallel()
	flow := addsItem(addItem)
	meter := durable.NewAgent("meter", durable.On("reading", func(_ *struct{}, s *durable.Step, v string) error {
		addItem.Request(s, v)
		return nil
	}))

	durabletest.Test(t, durable.App{shopTables, addItem, flow, meter}, func(t *testing.T, n *durabletest.Node) {
		for name, want := range map[string]string{
			"lamp":     "2 <nil> false",
			"declined": "0 declined false",
			"first":    "0 constraint failed: UNIQUE constraint failed: item.name (2067) true",
			"orphan":   "0 constraint failed: a deferred FOREIGN KEY has no parent row true",
		} {
			n.Send("adds", name, "start", name)
			if got, err := flow.Result(t.Context(), n.Embedded(), name); got != want {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		}
		n.Send("meter", "m", "reading", "7kWh")

		if names := itemNames(t, n.Embedded()); names != "first lamp 7kWh" || len(n.EventData("item.added")) != 2 {
			t.Errorf("the rows are %s, and the events %v", names, n.Events())
		}
	})
}

func TestTxToolWithABugWaitsForTheFix(t *testing.T) {
	t.Parallel()
	for want, bug := range map[string]func(context.Context, *durable.Tx) error{
		"no such table": func(_ context.Context, tx *durable.Tx) error { _, err := tx.Exec("DELETE FROM typo"); return err },
		"panicked":      func(context.Context, *durable.Tx) error { panic("bug") },
		"longer than":   func(ctx context.Context, _ *durable.Tx) error { <-ctx.Done(); return durable.Fail("%v", ctx.Err()) },
		"wildcard": func(_ context.Context, tx *durable.Tx) error {
			tx.Publish("k", durable.Message{Topic: "#"})
			return nil
		},
	} {
		var attempts atomic.Int64
		broken := durable.NewTxTool("add", func(ctx context.Context, tx *durable.Tx, name string) (int, error) {
			if _, err := tx.Exec("INSERT INTO item (name) VALUES (?)", name); err != nil || name == "sound" {
				return 0, err
			}
			attempts.Add(1)
			return 0, bug(ctx, tx)
		})

		durabletest.Test(t, durable.App{shopTables, broken, addsItem(broken)}, func(t *testing.T, n *durabletest.Node) {
			n.Send("adds", "a", "start", "lamp")
			n.Send("adds", "b", "start", "sofa")
			n.Advance(2 * time.Hour) // longer than the retries of an idempotent tool

			calls := selectText(t, n.Embedded(), "SELECT group_concat(status || ': ' || error) FROM call")
			if strings.Count(calls, "pending: ") != 2 || !strings.Contains(calls, want) || attempts.Load() < 100 {
				t.Errorf("%s: after %d attempts, the calls are %s", want, attempts.Load(), calls)
			}

			n.Send("adds", "c", "start", "sound")
			n.Cancel("b")
			n.Advance(3 * time.Second) // a slow attempt may be in the way
			if got := []string{n.Show("b").Status, n.Show("c").Status}; !slices.Equal(got, []string{"failed", "done"}) {
				t.Errorf("%s: the other runs are %v", want, got)
			}

			n.Deploy(durable.App{shopTables, addItem, addsItem(addItem)})
			n.Advance(0)
			if names := itemNames(t, n.Embedded()); names != "first sound lamp" || n.Show("a").Status != "done" {
				t.Errorf("%s: after the fix, the rows are %s, and the run is %s", want, names, n.Show("a").Status)
			}
			n.Errors()
		})
	}
}

func TestFailingTxToolDegradesHealthUntilItsCallEnds(t *testing.T) {
	t.Parallel()
	broken := durable.NewTxTool("add", func(context.Context, *durable.Tx, string) (int, error) { return 0, sql.ErrNoRows })
	flow := addsItem(broken)
	n := embedded(t, durable.App{shopTables, broken, flow}, embeddedPath(t), node.Options{Listen: "127.0.0.1:0"})
	isReported := func() bool {
		_, body, err := testkit.Fetch(t.Context(), "http://"+n.HTTPAddr()+"/readyz")
		testkit.Must(t, err)
		return strings.Contains(string(body), "tool add cannot commit its transaction")
	}

	testkit.Must(t, flow.Start(t.Context(), n, "a", "lamp"))
	testkit.Eventually(t, "the call is reported", isReported)

	if stuck, err := query.CountStuck(t.Context(), n.Store()); stuck.FailingTransactions != 1 {
		t.Errorf("the stuck work is %+v, %v", stuck, err)
	}

	_, err := admin.FailCall(t.Context(), n.Store(), selectText(t, n, "SELECT ulid FROM call"), "given up", "")
	testkit.Must(t, err)
	if got, err := flow.Result(t.Context(), n, "a"); got != "0 given up false" {
		t.Errorf("the result is %q, %v", got, err)
	}
	testkit.Eventually(t, "the report ends", func() bool { return !isReported() })
}

func TestTxToolWaitsForItsApproval(t *testing.T) {
	t.Parallel()
	add := addItem.Approve()
	durabletest.Test(t, durable.App{shopTables, add, addsItem(add)}, func(t *testing.T, n *durabletest.Node) {
		n.Send("adds", "a", "start", "lamp")
		n.Advance(time.Minute)
		if names := itemNames(t, n.Embedded()); names != "first" {
			t.Errorf("before the approval, the rows are %s", names)
		}

		n.Approve("add")
		if names := itemNames(t, n.Embedded()); names != "first lamp" {
			t.Errorf("after the approval, the rows are %s", names)
		}
	})
}
