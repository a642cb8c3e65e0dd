package durable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/embedded"
	"postrider/internal/sqlite"
	"postrider/node"
)

// ErrConstraint matches the error of a statement that violates a constraint, such as UNIQUE, CHECK or FOREIGN KEY. Only that
// statement is undone. It also matches the [*Failure] of a call of [NewTxTool] whose function has returned such an error.
var ErrConstraint = sqlite.ErrConstraint

// Tx is a transaction on the app's own tables, which can also publish messages, emit events and send inputs. Pass it, or its
// field Tx, to code that takes a [*sql.Tx], such as sqlc's. Do not call Commit or Rollback.
//
// The node writes nothing else while a transaction is open, and rolls it back after one second. So do not use the
// network or the node inside it. If Publish, Emit or Send fails, so does the whole transaction.
type Tx struct {
	*sql.Tx
	senderHandle
	tx *executor.Tx
}

func newTx(tx *executor.Tx) *Tx {
	return &Tx{Tx: tx.SQL, senderHandle: embedded.NewSenderHandle(txSender{tx}), tx: tx}
}

// Transact calls f once, and commits all that it has done, unless f returns an error or panics, or ctx has ended. It returns
// when the commit is durable.
//
// Errors besides that of f: [ErrConstraint], [node.ErrTooSlow], [node.ErrRolledBack], and those of [node.Node.Send].
func Transact(ctx context.Context, n *node.Node, f func(context.Context, *Tx) error) error {
	tx, err := embedded.NodeOf(n).Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it is needed only after a panic

	err = f(tx.Context(), newTx(tx))
	if err == nil {
		err = ctx.Err()
	}
	if err == nil {
		return tx.Commit(ctx, nil)
	}

	cause := tx.Rollback()
	switch {
	case cause == nil || errors.Is(err, cause):
		return err
	case errors.Is(cause, tx.Err()): // it had failed before f returned
		return fmt.Errorf("%w: %w", err, cause)
	}
	return cause // f's error may rest on rows of another transaction that were never committed
}

// Publish publishes an MQTT message after the commit, at least once. The messages and events of one key keep their order.
func (tx *Tx) Publish(key string, m Message) {
	message, err := m.encode()
	tx.append(key, agent.Effects{Messages: []agent.Message{message}}, err)
}

// Emit publishes an event for consumers after the commit. They see the events of one key in order, as those of the
// run tx-KEY.
func (tx *Tx) Emit(key, typ string, data any) {
	event, err := newEvent(typ, data)
	tx.append(key, agent.Effects{Events: []agent.Event{event}}, err)
}

func (tx *Tx) append(key string, effects agent.Effects, invalid error) {
	if invalid != nil {
		_ = tx.tx.Fail(fmt.Errorf("%w: %w", node.ErrInvalid, invalid)) // the commit returns it
		return
	}
	tx.tx.Append(key, effects)
}

// Send is [node.Node.Send] within the transaction.
func (tx *Tx) Send(ctx context.Context, in node.Input) (node.Sent, error) {
	in.Data = slices.Clone(in.Data) // it is needed until the commit
	s, err := tx.tx.Submit(ctx, embedded.Input(in).WithDefaults())
	return node.Sent{Tenant: s.Tenant, Run: s.Run, ID: s.ID, Duplicate: s.Duplicate}, err
}

// Sender is a [*node.Node], or a [*Tx] for an input that is committed with the app's rows. A struct that embeds either
// is one too. An error of Start, Send or Cancel with a Tx fails that transaction.
type Sender interface {
	Send(context.Context, node.Input) (node.Sent, error)
	senderHolder
}

// These are unexported names for what Tx and Sender embed.
type (
	senderHandle = embedded.SenderHandle
	senderHolder = embedded.SenderHolder
)

// txSender implements embedded.Sender.
type txSender struct{ *executor.Tx }

func (s txSender) Submit(ctx context.Context, in executor.Input) error {
	_, err := s.Tx.Submit(ctx, in)
	return err
}
