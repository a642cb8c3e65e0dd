package fold

import (
	"context"
	"database/sql"
	"errors"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// nodeRow is a row of table node.
type nodeRow struct{ id, epoch int64 }

// upsertNode finds or creates the row of a node, and raises its epoch. Like upsertRun and upsertBranch, it reads first,
// because an upsert that changes nothing still costs more.
func (b *batch) upsertNode(ctx context.Context, tx *sqlite.Tx, name string, epoch int64) (id int64, err error) {
	row, found := b.nodes[name]
	if !found {
		err = tx.Get(ctx, "SELECT id, epoch FROM node WHERE name = ?", []any{name}, &row.id, &row.epoch)
	}

	switch {
	case errors.Is(err, sql.ErrNoRows):
		_, row.id, err = tx.Exec(ctx, "INSERT INTO node (name, epoch) VALUES (?, ?)", name, epoch)
	case err == nil && epoch > row.epoch:
		_, _, err = tx.Exec(ctx, "UPDATE node SET epoch = ? WHERE id = ?", epoch, row.id)
	}

	b.nodes[name] = nodeRow{row.id, max(row.epoch, epoch)}
	return row.id, err
}

// upsertRun finds or creates the row of a node's run.
func upsertRun(ctx context.Context, tx *sqlite.Tx, tenant, name string, node int64) (id int64, err error) {
	err = tx.Get(ctx, "SELECT id FROM run WHERE tenant = ? AND name = ? AND node = ?", []any{tenant, name, node}, &id)
	if errors.Is(err, sql.ErrNoRows) {
		_, id, err = tx.Exec(ctx, "INSERT INTO run (tenant, name, node) VALUES (?, ?, ?)", tenant, name, node)
	}
	return id, err
}

// upsertBranch finds or creates the row of a branch in row.run, and raises its database ID, epoch and generation to
// those in row. It then sets row to the stored values.
func (b *batch) upsertBranch(ctx context.Context, tx *sqlite.Tx, row *branchRow, ulid string) error {
	var stored branchRow
	var related bool
	err := tx.Get(ctx, `
		SELECT
			coalesce(b.id, 0),
			coalesce(b.db, ''),
			coalesce(b.epoch, 0),
			coalesce(b.gen, 0),
			EXISTS (SELECT 1 FROM branch o WHERE o.run = ?1 AND o.ulid <> ?2)
		FROM (SELECT 1)
		LEFT JOIN branch b ON b.run = ?1 AND b.ulid = ?2`,
		[]any{row.run, ulid}, &row.id, &stored.db, &stored.epoch, &stored.gen, &related)
	if err != nil {
		return err
	}

	row.db = max(row.db, stored.db)
	row.epoch = max(row.epoch, stored.epoch)
	row.gen = max(row.gen, stored.gen)
	switch {
	case row.id == 0:
		_, row.id, err = tx.Exec(ctx, "INSERT INTO branch (run, ulid, db, epoch, gen) VALUES (?, ?, ?, ?, ?)",
			row.run, ulid, row.db, row.epoch, row.gen)
	case row.db != stored.db || row.epoch != stored.epoch || row.gen != stored.gen:
		_, _, err = tx.Exec(ctx, "UPDATE branch SET db = ?, epoch = ?, gen = ? WHERE id = ?",
			row.db, row.epoch, row.gen, row.id)
	}
	if err != nil {
		return err
	}
	if !related {
		return nil
	}

	b.feed.touch(row.run)
	return b.addForkRestores(ctx, tx, row.node, row.id)
}

// upsertParent finds or creates the row of a branch that is only named as a parent.
func upsertParent(ctx context.Context, tx *sqlite.Tx, run int64, ulid string) (id int64, err error) {
	err = tx.Get(ctx, `
		INSERT INTO branch (run, ulid)
		VALUES (?, ?)
		ON CONFLICT (run, ulid) DO UPDATE SET ulid = excluded.ulid
		RETURNING id`,
		[]any{run, ulid}, &id)
	return id, err
}

// linkBranchFromHead makes a branch known and sets its parent and fork point from a control message, unless its
// branch.opened event has already set them. db is the message's database ID.
func (b *batch) linkBranchFromHead(
	ctx context.Context, tx *sqlite.Tx, node, run int64, db string, h control.Head,
) (id int64, err error) {
	row := branchRow{node: node, run: run, db: db, epoch: h.Epoch, gen: h.Gen}
	if err := b.upsertBranch(ctx, tx, &row, h.Branch); err != nil {
		return 0, err
	}
	if row.epoch > 0 { // otherwise the node has only said that it does not know the branch
		if err := b.addEpoch(ctx, tx, node, row.db, row.epoch); err != nil {
			return 0, err
		}
	}

	var parent any
	if h.Parent != "" {
		if parent, err = upsertParent(ctx, tx, run, h.Parent); err != nil {
			return 0, err
		}
	}

	// A node that does not know the branch sends epoch 0 and no fork, which must not replace a known one.
	n, _, err := tx.Exec(ctx, `
		UPDATE branch
		SET known = 1, parent = COALESCE(parent, ?1), fork_lsn = ?2
		WHERE id = ?3
			AND opened_lsn IS NULL
			AND (known = 0 OR ?4 > 0 AND (parent IS NULL AND ?1 IS NOT NULL OR fork_lsn <> ?2))`,
		parent, h.ForkLSN, row.id, h.Epoch)
	if err != nil {
		return row.id, err
	}
	if n == 0 {
		return row.id, nil
	}

	return row.id, b.placed(ctx, tx, &row)
}

// linkBranchFromEvent sets a branch's parent and fork point from its branch.opened event. If there are several, the
// smallest (LSN, content hash) wins.
func (b *batch) linkBranchFromEvent(
	ctx context.Context, tx *sqlite.Tx, row *branchRow, r *record.Record, o record.BranchOpened,
) error {
	parent, err := upsertParent(ctx, tx, row.run, o.Parent)
	if err != nil {
		return err
	}

	var listed bool // heads have said the same, so the run's lineages stay as they are
	err = tx.Get(ctx, "SELECT known AND parent IS ? AND fork_lsn = ? FROM branch WHERE id = ?",
		[]any{parent, o.ForkLSN, row.id}, &listed)
	if err != nil {
		return err
	}

	hash := record.ContentHash(r)
	_, _, err = tx.Exec(ctx, `
		UPDATE branch
		SET known = 1, parent = ?, fork_step = ?, fork_lsn = ?, opened_lsn = ?, opened_hash = ?
		WHERE id = ? AND (opened_lsn IS NULL OR (opened_lsn, opened_hash) > (?, ?))`,
		parent, o.ForkStep, o.ForkLSN, r.LSN, hash[:], row.id, r.LSN, hash[:])
	if err != nil {
		return err
	}
	if listed {
		return nil
	}

	b.feed.touch(row.run)
	return b.placed(ctx, tx, row)
}

// placed must be called when a branch has become known. Unless it is the first branch of its run, it may prove a
// restore, and it may change which branches are live.
func (b *batch) placed(ctx context.Context, tx *sqlite.Tx, row *branchRow) error {
	if row.gen == 1 {
		return nil
	}

	var related bool // on a node that expires runs, a run's only branch has a higher generation too
	err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM branch WHERE run = ? AND id <> ?)",
		[]any{row.run, row.id}, &related)
	if err != nil {
		return err
	}
	if !related {
		return nil
	}

	b.feed.touch(row.run)
	if err := b.addForkRestores(ctx, tx, row.node, row.id); err != nil {
		return err
	}
	return queueGapCheck(ctx, tx, row.run)
}
