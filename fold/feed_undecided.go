package fold

import (
	"context"
	"database/sql"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// A restore discards the runs that were created after the backup, and no event says so. The evidence is that the node's
// heads of the new epoch list all branches of the partition, but not theirs, and do not show that they expired (see
// retention_expired.go). Until those heads are complete, the runs from before the restore wait in table undecided, and
// stay visible.

// completeCursorSQL joins a row c of table cursor with its epoch, if it ends a reply from the database's latest epoch.
// A cursor advances only from the start of a listing, so the fold has then applied all of it.
const completeCursorSQL = "cursor c CROSS JOIN epoch e ON e.node = c.node AND e.db = c.db AND e.epoch = c.epoch" +
	" AND e.epoch = e.latest AND c.partial = 0"

// headsListing is the state of the heads that concern one run.
type headsListing struct {
	nodePartition
	owner   string // the database whose heads are complete; empty if there is none
	expired string // Heads.Expired of those heads
}

func (l *headsListing) read(ctx context.Context, tx *sqlite.Tx, run int64) error {
	var name string
	err := tx.Get(ctx, "SELECT node, tenant, name FROM run WHERE id = ?", []any{run}, &l.node, &l.tenant, &name)
	if err != nil {
		return err
	}

	l.part = record.Partition(l.tenant, name)
	return tx.Get(ctx, `
		SELECT coalesce(max(e.owner), ''), coalesce(c.expired, '')
		FROM `+completeCursorSQL+`
		WHERE c.tenant = ? AND c.part = ? AND c.node = ?`,
		[]any{l.tenant, l.part, l.node}, &l.owner, &l.expired)
}

// setUndecided adds the run to table undecided, or removes it. It does nothing unless the listing has been read.
func (l *headsListing) setUndecided(ctx context.Context, tx *sqlite.Tx, run int64, undecided bool) error {
	if l.node == 0 {
		return nil
	}

	query := "DELETE FROM undecided WHERE node = ? AND tenant = ? AND part = ? AND run = ?"
	if undecided {
		query = "INSERT INTO undecided (node, tenant, part, run) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING"
	}
	_, _, err := tx.Exec(ctx, query, l.node, l.tenant, l.part, run)
	return err
}

// touchDecidable enters the runs of restored nodes in table undecided, and marks those whose heads are complete.
func (w *feedWriter) touchDecidable(ctx context.Context, tx *sqlite.Tx) error {
	for node := range w.regrouped {
		runs := map[int64]nodePartition{}
		err := sqlite.EachRow(ctx, tx, "list runs of earlier epochs", `
			SELECT r.id, r.tenant, r.name
			FROM epoch e
			CROSS JOIN run r ON r.node = e.node
			CROSS JOIN branch b ON b.run = r.id AND b.db = e.db AND b.epoch = e.epoch
			WHERE e.node = ? AND e.epoch < e.latest`,
			[]any{node},
			func(rows *sql.Rows) error {
				var id int64
				var tenant, name string
				err := rows.Scan(&id, &tenant, &name)
				runs[id] = nodePartition{node, partition{tenant, record.Partition(tenant, name)}}
				return err
			})
		if err != nil {
			return err
		}

		for id, p := range runs {
			if err := (&headsListing{nodePartition: p}).setUndecided(ctx, tx, id, true); err != nil {
				return err
			}
			w.decide[p] = true
		}
	}

	if len(w.decide) == 0 {
		return nil
	}
	var exist bool
	if err := tx.Get(ctx, "SELECT min(node) IS NOT NULL FROM undecided", nil, &exist); err != nil {
		return err
	}
	if !exist {
		return nil
	}

	for p := range w.decide {
		runs, err := sqlite.RowIDs(ctx, tx, "list undecided runs", `
			SELECT u.run
			FROM `+completeCursorSQL+`
			CROSS JOIN undecided u ON u.node = c.node AND u.tenant = c.tenant AND u.part = c.part
			WHERE c.tenant = ? AND c.part = ? AND c.node = ?`,
			p.tenant, p.part, p.node)
		if err != nil {
			return err
		}

		for _, run := range runs {
			w.touch(run)
		}
	}
	return nil
}

// listUndecided returns the partitions whose heads the fold is waiting for.
func (f *Fold) listUndecided(ctx context.Context) ([]listingKey, error) {
	return sqlite.All(ctx, f.store, "list undecided partitions", `
		SELECT n.name, u.tenant, u.part
		FROM (SELECT DISTINCT node, tenant, part FROM undecided) u
		CROSS JOIN node n ON n.id = u.node`,
		nil, func(key *listingKey) []any { return []any{&key.node, &key.tenant, &key.part} })
}
