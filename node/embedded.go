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

// nodeHandle is an unexported name for the field of Node.
type nodeHandle = embedded.NodeHandle

// internals implements embedded.Node.
type internals struct{ *Node }

func (n internals) Begin(ctx context.Context) (*executor.Tx, error) {
	if n.lifetime.Err() != nil {
		return nil, ErrStopped
	}

	tx, err := n.executor.Begin(ctx)
	if errors.Is(err, sqlite.ErrClosed) {
		return nil, ErrStopped
	}
	return tx, err
}
