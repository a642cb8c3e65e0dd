package durable_test

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/durable"
	"postrider/executor"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// The backup has the call of a transaction in each of the states before it is performed.
func TestRestoreRepeatsATransactionButNoPaymentThatFollowsIt(t *testing.T) {
	t.Parallel()
	var payments atomic.Int64
	var isFixed atomic.Bool

	pay := durable.NewTool("pay", func(context.Context, string) (int64, error) { return payments.Add(1), nil })
	bill := durable.NewWorkflow("bill", func(w *durable.Workflow, name string) (int64, error) { return pay.Call(w, name) })
	add := durable.NewTxTool("add", func(ctx context.Context, tx *durable.Tx, name string) (struct{}, error) {
		if !isFixed.Load() {
			panic("a bug")
		}
		if _, err := tx.Exec("INSERT INTO item (name) VALUES (?)", name); err != nil {
			return struct{}{}, err
		}
		_, _ = tx.Send(ctx, node.Input{Agent: "bill@bank", Run: "remote-" + name, Type: "start"}) // the commit reports an error
		return struct{}{}, bill.Start(ctx, tx, "bill-"+name, name)
	})
	order := durable.NewWorkflow("order", func(w *durable.Workflow, name string) (int64, error) {
		if _, err := add.Call(w, name); err != nil {
			return 0, err
		}
		return pay.Call(w, name)
	})
	app := durable.App{shopTables, pay, bill, add, order}

	path, backup := embeddedPath(t), filepath.Join(t.TempDir(), "backup.db")
	awaitCalls := func(n *node.Node, want string) {
		t.Helper()
		testkit.Eventually(t, "the calls are "+want, func() bool {
			return want == selectText(t, n, `SELECT COALESCE(group_concat(call, ', ' ORDER BY call), '')
				FROM (SELECT tool || ' ' || status || ' ' || count(*) AS call FROM call GROUP BY tool, status)`)
		})
	}

	n := embedded(t, app, path, node.Options{})
	testkit.Must(t, order.Start(t.Context(), n, "pending", "pending"))
	awaitCalls(n, "add pending 1")
	testkit.Must(t, n.Close())

	n, err := app.Open(t.Context(), path, node.Options{})
	testkit.Must(t, err)
	testkit.Must(t, order.Start(t.Context(), n, "queued", "queued"))
	testkit.Must(t, n.Close())
	_, err = sqlite.Backup(t.Context(), path, backup, nil)
	testkit.Must(t, err)

	isFixed.Store(true)
	n = embedded(t, app, path, node.Options{})
	awaitCalls(n, "add done 2, pay done 4")
	testkit.Must(t, n.Close())

	_, err = sqlite.Restore(t.Context(), backup, path, executor.RenewRestored, sqlite.RestoreOptions{})
	testkit.Must(t, err)
	n = embedded(t, app, path, node.Options{})
	awaitCalls(n, "add done 2, pay uncertain 4")

	if names := itemNames(t, n); len(strings.Fields(names)) != 3 || payments.Load() != 4 {
		t.Errorf("the rows are %s, after %d payments", names, payments.Load())
	}
	if marked := selectText(t, n, "SELECT count(*) FROM inbox WHERE node = 'bank' AND attributes ->> 'replay_us' > 0"); marked != "2" {
		t.Errorf("%s inputs for the other node have a restore mark", marked)
	}
	if events := selectText(t, n, "SELECT count(*) FROM outbox WHERE type = 'postrider.call.uncertain'"); events != "4" {
		t.Errorf("%s calls have been uncertain", events)
	}
}
