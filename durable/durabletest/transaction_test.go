package durabletest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/fstest"
	"time"

	"postrider/durable"
	"postrider/node"
)

func migrations(statements ...string) durable.Declaration {
	files := fstest.MapFS{}
	for i, statement := range statements {
		files[fmt.Sprintf("%d_test.sql", i+1)] = &fstest.MapFile{Data: []byte(statement)}
	}
	return durable.Migrations(files)
}

const createItems = "CREATE TABLE items (name TEXT)"

func addItem(ctx context.Context, tx *durable.Tx, name string) (none, error) {
	_, err := tx.ExecContext(ctx, "INSERT INTO items (name) VALUES (?)", name)
	tx.Publish("items", durable.Message{Topic: "items", Payload: name})
	tx.Emit("items", "item.added", name)
	return none{}, err
}

func transactItem(ctx context.Context, n *node.Node, name string) error {
	return durable.Transact(ctx, n, func(ctx context.Context, tx *durable.Tx) error {
		_, err := addItem(ctx, tx, name)
		return err
	})
}

func TestAppWithOnlyTables(t *testing.T) {
	Test(t, durable.App{migrations(createItems)}, func(t *testing.T, n *Node) {
		old := n.Embedded()
		n.check(transactItem(t.Context(), old, "lamp"))
		mustEqual(t, n.Messages(), "items lamp")
		mustEqual(t, n.Events(), "item.added")
		mustEqual(t, n.EventData("item.added"), `"lamp"`)

		n.Stop()
		n.Advance(400 * 24 * time.Hour)
		mustEqual(t, n.Messages(), "items lamp")

		n.Deploy(durable.App{migrations(createItems, "ALTER TABLE items ADD color TEXT DEFAULT 'red'")})
		var item string
		n.check(n.Embedded().DB().QueryRowContext(t.Context(), "SELECT color || ' ' || name FROM items").Scan(&item))
		mustEqual(t, []string{item}, "red lamp")

		if err := transactItem(t.Context(), old, "desk"); !errors.Is(err, node.ErrStopped) {
			t.Errorf("the node from before Deploy has returned %v", err)
		}
	})
}

func TestMessageOfATransactionReachesTheApp(t *testing.T) {
	Test(t, append(recorder(durable.Topic{Filter: "items"}), migrations(createItems)), func(t *testing.T, n *Node) {
		n.check(transactItem(t.Context(), n.Embedded(), "lamp"))
		mustEqual(t, n.Messages(), "got connected", "items lamp", "got lamp")
	})
}

func TestRepetitionsRunNoTransaction(t *testing.T) {
	transactions := 0
	add := durable.NewTxTool("add", func(ctx context.Context, tx *durable.Tx, name string) (none, error) {
		transactions++
		return addItem(ctx, tx, name)
	})

	Test(t, appOf(func(w *flow) (any, error) { return add.Call(w, "lamp") }, add, migrations(createItems)),
		func(t *testing.T, n *Node) {
			start(n)
			mustEqual(t, n.Calls(), "add")
			mustEqual(t, n.Messages(), "items lamp")
			mustEqual(t, []string{n.Show("r").Status}, "done")
		})
	if transactions != 1 {
		t.Errorf("%d transactions, want 1", transactions)
	}
}

func TestOverlookedErrorOfATxToolFailsTheTest(t *testing.T) {
	typo := durable.NewTxTool("typo", func(ctx context.Context, tx *durable.Tx, _ none) (none, error) {
		_, err := tx.ExecContext(ctx, "DELETE FROM itmes")
		return none{}, err
	})
	app := appOf(func(w *flow) (any, error) { return typo.Call(w, none{}) }, typo, migrations(createItems))
	mustMatch(t, reports(t, app, start), "typo.*no such table")
}
