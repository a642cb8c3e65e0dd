package fold

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// upsertNode finds or creates the row of a node, and raises its epoch.
func upsertNode(ctx context.Context, tx *sqlite.Tx, name string, epoch int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO node (name, epoch) VALUES (?, ?)
		ON CONFLICT (name) DO UPDATE SET epoch = max(epoch, excluded.epoch) RETURNING id`, []any{name, epoch}, &id)
	return id, err
}

// upsertRun finds or creates the row of a node's run.
func upsertRun(ctx context.Context, tx *sqlite.Tx, tenant, name string, node int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO run (tenant, name, node) VALUES (?, ?, ?)
		ON CONFLICT (tenant, name, node) DO UPDATE SET node = excluded.node RETURNING id`, []any{tenant, name, node}, &id)
	return id, err
}

// upsertBranch finds or creates the row of a branch, and raises its epoch and generation.
func upsertBranch(ctx context.Context, tx *sqlite.Tx, run int64, ulid string, epoch, gen int64) (id int64, err error) {
	err = tx.Get(ctx, `INSERT INTO branch (run, ulid, epoch, gen) VALUES (?, ?, ?, ?)
		ON CONFLICT (run, ulid) DO UPDATE SET epoch = max(epoch, excluded.epoch), gen = max(gen, excluded.gen) RETURNING id`,
		[]any{run, ulid, epoch, gen}, &id)
	return id, err
}

// linkBranchFromHead makes a branch known and sets its parent and fork point from a control message, unless its
// branch.opened event has already set them.
func linkBranchFromHead(ctx context.Context, tx *sqlite.Tx, run int64, h record.Head) (id int64, err error) {
	var parent any
	if h.Parent != "" {
		var p int64
		if p, err = upsertBranch(ctx, tx, run, h.Parent, 0, 0); err != nil {
			return 0, err
		}
		parent = p
	}
	if id, err = upsertBranch(ctx, tx, run, h.Branch, h.Epoch, h.Gen); err == nil {
		_, _, err = tx.Exec(ctx, "UPDATE branch SET known = 1, parent = COALESCE(parent, ?), fork_lsn = ? WHERE id = ? AND opened_lsn IS NULL", parent, h.ForkLSN, id)
	}
	return id, err
}

// linkBranchFromEvent sets a branch's parent and fork point from its branch.opened event. If there are several, the
// smallest (LSN, content hash) wins.
func linkBranchFromEvent(ctx context.Context, tx *sqlite.Tx, branch int64, r *record.Record, o record.BranchOpened) error {
	var parent int64
	if err := tx.Get(ctx, `INSERT INTO branch (run, ulid) SELECT run, ? FROM branch WHERE id = ?
		ON CONFLICT (run, ulid) DO UPDATE SET ulid = excluded.ulid RETURNING id`,
		[]any{o.Parent, branch}, &parent); err != nil {
		return err
	}
	hash := record.ContentHash(r)
	_, _, err := tx.Exec(ctx, `UPDATE branch SET known = 1, parent = ?, fork_step = ?, fork_lsn = ?, opened_lsn = ?, opened_hash = ?
		WHERE id = ? AND (opened_lsn IS NULL OR (opened_lsn, opened_hash) > (?, ?))`,
		parent, o.ForkStep, o.ForkLSN, r.LSN, hash[:], branch, r.LSN, hash[:])
	return err
}
