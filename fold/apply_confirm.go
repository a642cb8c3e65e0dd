package fold

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// If a node's database is rolled back and nobody notices, the node ships new events under keys that it has already
// used. The fold then holds a mixture of two histories and cannot tell which one the node has. Once the node has been
// restored, the fold asks it to confirm the disputed keys. A confirmed event states two facts: the content of its own
// key, and that there is no event between its prevlsn and its LSN. Stored versions that contradict these facts are
// superseded: they are kept, but are neither shown nor a conflict.

// confirmation is a row of table confirmed: in the given epoch, the node had no event in (lo, hi), and version at hi.
type confirmation struct {
	lo, hi, epoch int64
	occurred      sql.NullInt64 // NULL if there is no event at hi either
	hash          []byte        // nil if the node confirmed with a mark
}

// allows reports whether a version in (lo, hi] agrees with the confirmation. A mark has the time of its event, but not
// its hash.
func (c *confirmation) allows(v *version) bool {
	return v.lsn == c.hi && v.prevLSN == c.lo && c.occurred.Valid && v.occurred == c.occurred.Int64 &&
		(v.mark || c.hash == nil || bytes.Equal(v.hash[:], c.hash))
}

// confirm stores the facts of a confirmed event. The events before a branch.opened event are on the parent branch.
func (b *batch) confirm(
	ctx context.Context, tx *sqlite.Tx, row *branchRow, r *record.Record, opened record.BranchOpened,
) error {
	c := confirmation{
		lo:       r.PrevLSN,
		hi:       r.LSN,
		epoch:    r.Confirmed,
		occurred: sql.NullInt64{Int64: r.Occurred, Valid: true},
	}
	branch := row.id
	if !r.IsMark() {
		hash := record.ContentHash(r)
		c.hash = hash[:]
	}

	if opened.Parent != "" {
		parent, err := upsertParent(ctx, tx, row.run, opened.Parent)
		if err != nil {
			return err
		}
		if r.PrevLSN == opened.ForkLSN {
			return nil
		}
		branch = parent
		c = confirmation{lo: r.PrevLSN, hi: opened.ForkLSN, epoch: r.Confirmed}
	}

	var occurred, hash any
	if c.occurred.Valid {
		occurred = c.occurred.Int64
	}
	if c.hash != nil {
		hash = c.hash
	}

	_, _, err := tx.Exec(ctx, `
		INSERT INTO confirmed (branch, hi, epoch, lo, occurred_us, hash)
		VALUES (?, ?, ?, ?, ?, ?)
		ON CONFLICT DO UPDATE SET hash = coalesce(hash, excluded.hash)`,
		branch, c.hi, c.epoch, c.lo, occurred, hash)
	if err != nil {
		return err
	}

	b.f.confirmedBranches.Store(branch, true)
	if err := b.reselect(ctx, tx, row.run, branch, c.lo, c.hi); err != nil {
		return err
	}
	return queueGapCheck(ctx, tx, row.run)
}

// reselect decides again which versions in (lo, hi] of a branch are superseded and which are shown.
func (b *batch) reselect(ctx context.Context, tx *sqlite.Tx, run, branch, lo, hi int64) error {
	versions, err := storedVersions(ctx, tx, branch, lo, hi)
	if err != nil {
		return err
	}
	s, err := b.feed.span(ctx, tx, branch) // before any version changes
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "UPDATE record SET shown = 0 WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?",
		branch, lo, hi)
	if err != nil {
		return err
	}

	slices.SortFunc(versions, func(a, b version) int { return a.compare(b.rank) })
	shown := map[int64]int64{} // the record under each LSN
	for i := range versions {
		v := &versions[i]
		superseded, err := updateSuperseded(ctx, tx, branch, v)
		if err != nil {
			return err
		}
		if superseded || shown[v.lsn] != 0 {
			continue
		}

		shown[v.lsn] = v.id
		if _, _, err := tx.Exec(ctx, "UPDATE record SET shown = 1 WHERE id = ?", v.id); err != nil {
			return err
		}
	}

	return b.feed.reselected(ctx, tx, run, branch, s, versions, shown)
}

// updateSuperseded records and reports whether a version contradicts the latest confirmation that covers its LSN.
func updateSuperseded(ctx context.Context, tx *sqlite.Tx, branch int64, v *version) (bool, error) {
	var c confirmation
	err := tx.Get(ctx, `
		SELECT coalesce(lo, 0), coalesce(hi, 0), occurred_us, hash
		FROM (SELECT 1)
		LEFT JOIN (
			SELECT lo, hi, occurred_us, hash
			FROM confirmed
			WHERE branch = ?1 AND hi >= ?2 AND lo < ?2
			ORDER BY epoch DESC, hi
			LIMIT 1
		)`,
		[]any{branch, v.lsn}, &c.lo, &c.hi, &c.occurred, &c.hash)
	if err != nil {
		return false, err
	}

	if c.hi > 0 && !c.allows(v) {
		_, _, err = tx.Exec(ctx, "INSERT INTO superseded (record) VALUES (?) ON CONFLICT DO NOTHING", v.id)
		return true, err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM superseded WHERE record = ?", v.id)
	return false, err
}

// loadConfirmedBranches fills Fold.confirmedBranches.
func (f *Fold) loadConfirmedBranches(ctx context.Context) error {
	branches, err := sqlite.RowIDs(ctx, f.store, "list confirmed branches", "SELECT DISTINCT branch FROM confirmed")
	for _, id := range branches {
		f.confirmedBranches.Store(id, true)
	}
	return err
}

// firstDisputed returns the lowest LSN in a segment that the node has yet to confirm in its latest epoch, or 0 if there
// is none. Disputed are conflicts, events that the node did not resend, and earlier confirmations. The LSN skipped, if
// it is not 0, is also disputed. Deleted events cannot be confirmed.
func (p *segment) firstDisputed(ctx context.Context, tx sqlite.ReadTx, latest, skipped int64) (lsn int64, err error) {
	err = tx.QueryRowContext(ctx, `
		SELECT coalesce(min(lsn), 0)
		FROM (
			SELECT lsn
			FROM record
			WHERE branch = ?1 AND shown = 0 AND mark = 0
			UNION ALL
			SELECT lsn
			FROM vain v
			WHERE branch = ?1
				AND NOT EXISTS (SELECT 1 FROM record e WHERE e.branch = ?1 AND e.lsn = v.lsn AND e.shown = 1)
			UNION ALL
			SELECT hi
			FROM confirmed
			WHERE branch = ?1
			UNION ALL
			SELECT ?5
		) d
		WHERE d.lsn > ?2
			AND d.lsn <= ?3
			AND coalesce((
				SELECT lo >= d.lsn
				FROM confirmed
				WHERE branch = ?1 AND hi >= d.lsn AND epoch = ?4
				ORDER BY hi
				LIMIT 1
			), 1)
			AND NOT EXISTS (SELECT 1 FROM waived o WHERE o.branch = ?1 AND d.lsn BETWEEN o.lo AND o.hi)`,
		p.branch, p.lo, p.hi, latest, skipped).Scan(&lsn)
	if err != nil {
		return 0, fmt.Errorf("find disputed events: %w", err)
	}

	return lsn, nil
}

// findDisputed calls add for the ranges that the node must confirm. Only the segments from before its latest restore
// are confirmed, and a node without a database ID cannot confirm. skipped is the first stored event that the next
// event's prevlsn skips, or 0.
func (l *lineage) findDisputed(
	ctx context.Context, tx sqlite.ReadTx, skipped int64, add func(p segment, from, to int64),
) error {
	for i, p := range l.segments[:len(l.segments)-1] {
		if p.epoch == l.latest || databaseID(l.owner) == "" {
			continue
		}

		from, err := p.firstDisputed(ctx, tx, l.latest, skipped)
		if err != nil {
			return err
		}
		if from > 0 { // the next branch's first event confirms where the events of this segment end
			next := l.segments[i+1]
			add(p, from, p.hi)
			add(next, next.lo+1, next.lo+1)
		}
	}
	return nil
}
