package node

import (
	"context"
	"database/sql"
	"errors"

	"postrider/executor"
	"postrider/internal/embedded"
	"postrider/internal/sqlite"
)

// DB returns a pool of read-only connections for the app's own tables. It sees only what is durable, and waits for no
// transaction. Close closes it. To write, use durable.Transact.
func (n *Node) DB() *sql.DB { return sqlite.AppReader(n.db.store) }

// These are unexported names for the fields of Node.
type (
	nodeHandle   = embedded.NodeHandle
	senderHandle = embedded.SenderHandle
)

// internals implements embedded.Node and embedded.Sender.
type internals struct{ *Node }

func (n internals) Begin(ctx context.Context) (*executor.Tx, error) {
	if n.lifetime.Err() != nil {
		return nil, ErrStopped
	}

	tx, err := n.executor.Begin(ctx)
	return tx, stoppedIfClosed(err)
}

func (n internals) Submit(ctx context.Context, in executor.Input) error {
	if n.lifetime.Err() != nil {
		return ErrStopped
	}

	_, err := n.executor.Submit(ctx, in)
	return stoppedIfClosed(err)
}

func (n internals) Cancel(ctx context.Context, workflow, run, reason string) error {
	if n.lifetime.Err() != nil {
		return ErrStopped
	}
	return stoppedIfClosed(n.executor.Cancel(ctx, workflow, run, reason))
}

func (internals) Fail(err error) error { return err }

func stoppedIfClosed(err error) error {
	if errors.Is(err, sqlite.ErrClosed) {
		return ErrStopped
	}
	return err
}
