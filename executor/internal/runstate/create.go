package runstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// Create stores an idle run, whose root the caller then stores. With the zero Root, the caller opens a branch instead.
func Create(ctx context.Context, tx *sqlite.Tx, tenant, name, agent, originalName string, root history.Root) (int64, error) {
	_, run, err := tx.Exec(ctx, `INSERT INTO run (
			tenant, name, agent, live, gens, status, created_us, updated_us, original_name
		)
		VALUES (?, ?, ?, ?, ?, 'idle', ?, ?, ?)`,
		tenant, name, agent, root.Row, root.Gen, tx.NowUS, tx.NowUS, sqlite.NullIfZero(originalName))
	return run, err
}

// NodeHead returns the head of the tenant's ~node branch, which it creates on first use. That branch is never rewound.
func NodeHead(ctx context.Context, tx *sqlite.Tx, tenant string) (outbox.Head, error) {
	var h outbox.Head
	err := tx.Get(ctx, `SELECT b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.tenant = ? AND r.name = ?`,
		[]any{tenant, record.NodeRun}, &h.Branch, &h.LSN, &h.EventLSN, &h.TailID, &h.Bytes)
	if !errors.Is(err, sql.ErrNoRows) {
		return h, err
	}

	run, err := Create(ctx, tx, tenant, record.NodeRun, record.NodeRun, "", history.Root{})
	if err != nil {
		return outbox.Head{}, fmt.Errorf("create run %s: %w", record.NodeRun, err)
	}
	return history.OpenBranch(ctx, tx, history.BranchStart{Run: run, Tenant: tenant})
}
