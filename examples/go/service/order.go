package main

import (
	"context"
	"errors"
	"time"

	"postrider/durable"
	"postrider/node"
)

// Order is the data of the message, the event and the workflow.
type Order struct {
	ID    string `json:"id"`
	Item  string `json:"item"`
	Count int    `json:"count"`
}

const maxID = 128 // bytes

var (
	errBadOrder = errors.New(`the order must be short JSON such as {"item": "lamp", "count": 1}`)
	errUsedID   = errors.New("the order ID is in use")
	errClosed   = errors.New("the order was cancelled, has expired or is out of stock")
)

// place stores an order, announces it and starts its workflow. After an error, none of that has happened.
func place(ctx context.Context, n *node.Node, o Order) error {
	if o.Item == "" || o.Count < 1 {
		return errBadOrder
	}
	if len(o.ID) > maxID {
		return node.ErrInvalid
	}

	return durable.Transact(ctx, n, func(ctx context.Context, tx *durable.Tx) error {
		err := tx.QueryRowContext(ctx, `INSERT INTO orders (id, item, count)
			SELECT ?, item, ? FROM stock WHERE item = ?
			RETURNING id`, o.ID, o.Count, o.Item).Scan(&o.ID) // sql.ErrNoRows for an unknown item
		if errors.Is(err, durable.ErrConstraint) {
			return errUsedID
		}
		if err != nil {
			return err
		}

		tx.Publish("orders", durable.Message{Topic: "shop/orders", Payload: o})
		tx.Emit("orders", "order.placed", o)
		return order.Start(ctx, tx, o.ID, o)
	})
}

var paid = durable.NewSignal[struct{}]("paid")

// order reserves the items for a day. Only this workflow marks an order as paid or returns its items, so a payment that
// coincides with the timeout or with a cancellation cannot cause both.
var order = durable.NewWorkflow("order", func(w *durable.Workflow, o Order) (struct{}, error) {
	if _, err := take.Call(w, o); err != nil {
		return struct{}{}, err
	}
	putBack.Undo(w, o) // performed if the workflow fails from here on

	if _, err := paid.Receive(w, 24*time.Hour); err != nil {
		return struct{}{}, err
	}
	return markPaid.Call(w, o)
})

// take fails if the stock is too small, because of the table's CHECK constraint.
var take = durable.NewTxTool("take", func(ctx context.Context, tx *durable.Tx, o Order) (struct{}, error) {
	_, err := tx.ExecContext(ctx, "UPDATE stock SET count = count - ? WHERE item = ?", o.Count, o.Item)
	return struct{}{}, err
})

var putBack = durable.NewTxTool("put_back", func(ctx context.Context, tx *durable.Tx, o Order) (struct{}, error) {
	_, err := tx.ExecContext(ctx, "UPDATE stock SET count = count + ? WHERE item = ?", o.Count, o.Item)
	return struct{}{}, err
})

var markPaid = durable.NewTxTool("mark_paid", func(ctx context.Context, tx *durable.Tx, o Order) (struct{}, error) {
	_, err := tx.ExecContext(ctx, "UPDATE orders SET paid = 1 WHERE id = ?", o.ID)
	return struct{}{}, err
})

// pay reports a payment to the workflow, and waits for its decision. A repeat changes nothing.
func pay(ctx context.Context, n *node.Node, id string) error {
	var isPaid bool
	if err := n.DB().QueryRowContext(ctx, "SELECT paid FROM orders WHERE id = ?", id).Scan(&isPaid); err != nil {
		return err
	}
	if isPaid {
		return nil
	}

	err := order.Send(ctx, n, id, paid, struct{}{})
	if err == nil || errors.Is(err, node.ErrConflict) { // after a conflict, the run has ended and has its result
		_, err = order.Result(ctx, n, id)
	}

	_, hasFailed := errors.AsType[*durable.Failure](err)
	wasStopped := errors.Is(err, durable.ErrCancelled) || errors.Is(err, durable.ErrTimeout)
	if hasFailed || wasStopped || errors.Is(err, node.ErrNotFound) { // retention may have deleted the failed run
		return errClosed
	}
	return err
}
