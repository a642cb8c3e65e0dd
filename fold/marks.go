package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// maxFailedResends is how many resends of an event may fail before the fold requests a mark instead.
const maxFailedResends = 5

const retryMarks = "INSERT INTO vain (branch, lsn, times) SELECT branch, lsn, 0 FROM record INDEXED BY record_mark WHERE mark = 1 AND shown = 1"

// RetryMarks schedules a resend request for every event for which only a mark is stored, and returns the number of such
// events. Call it before running a Subscriber.
func (f *Fold) RetryMarks(ctx context.Context) (n int64, err error) {
	err = f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		n, _, err = tx.Exec(ctx, retryMarks+" ON CONFLICT DO UPDATE SET times = 0")
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("retry marks: %w", err)
	}
	return n, nil
}

// countFailedResend counts a reply that ended without delivering the requested event, the last one of its range.
func countFailedResend(ctx context.Context, tx *sqlite.Tx, where record.Topic, a *record.Answered) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO vain (branch, lsn, times)
		SELECT b.id, ?1, 1 FROM branch b JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		WHERE b.ulid = ?2 AND r.tenant = ?3 AND r.name = ?4 AND n.name = ?5
			AND NOT EXISTS (SELECT 1 FROM record e WHERE e.branch = b.id AND e.lsn = ?1 AND e.shown = 1 AND e.mark = 0)
			AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND ?1 BETWEEN o.lo AND o.hi)
		ON CONFLICT DO UPDATE SET times = min(times + 1, ?6)`,
		a.To, a.Branch, where.Tenant, where.Run, where.Node, maxFailedResends)
	return err
}

// retryLateMark schedules a request for a mark's event if heads have already reported a requeue on its branch. Heads can
// overtake a mark that is queued at the broker.
func retryLateMark(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO vain (branch, lsn, times) SELECT id, ?, 0 FROM branch WHERE id = ? AND requeue_seq > 0 ON CONFLICT DO NOTHING", lsn, branch)
	return err
}

// failedResends returns how many resends failed to deliver an event.
func (f *Fold) failedResends(ctx context.Context, branch, lsn int64) (times int, err error) {
	err = f.store.Get(ctx, "SELECT times FROM vain WHERE branch = ? AND lsn = ?", []any{branch, lsn}, &times)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return times, err
}

// listMarkRetries classifies the scheduled retries of marks. A retry is open while the mark can still be replaced. It is
// finished once the event has arrived, or if it never will because the node deleted it or a rewind undid it.
func listMarkRetries(ctx context.Context, tx *sql.Tx) (open, finished []missingRange, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT r.tenant, b.id, n.name, r.name, b.ulid, v.lsn, v.lsn, r.id, p.owner, p.latest,
			e.mark AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND v.lsn BETWEEN o.lo AND o.hi)
		FROM vain v JOIN record e ON e.branch = v.branch AND e.lsn = v.lsn AND e.shown = 1
		JOIN branch b ON b.id = v.branch JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		JOIN epoch p ON p.node = n.id AND p.db = b.db AND p.epoch = b.epoch
		WHERE e.mark = 0 OR v.times < ? LIMIT ?`, maxFailedResends, scanLimit)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var m missingRange
		var run int64
		var owner string
		var wanted bool
		if err := rows.Scan(&m.tenant, &m.branch, &m.Node, &m.Run, &m.Branch, &m.From, &m.To, &run, &owner, &m.latest, &wanted); err != nil {
			return nil, nil, err
		}
		m.DB = databaseID(owner)
		all, err := lineages(ctx, tx, run)
		if err != nil {
			return nil, nil, err
		}
		// A run has no lineage while the events of a restore are still arriving, so the retry stays open.
		all = slices.DeleteFunc(all, func(l lineage) bool { return !l.known || l.owner != owner })
		if wanted && (len(all) == 0 || slices.ContainsFunc(all, func(l lineage) bool { return l.contains(m.branch, m.To) })) {
			open = append(open, m)
		} else {
			finished = append(finished, m)
		}
	}
	return open, finished, rows.Err()
}

// markRetries lists the marks whose events should be requested, and deletes finished retries.
func (f *Fold) markRetries(ctx context.Context) (list []missingRange, err error) {
	var finished []missingRange
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		list, finished, err = listMarkRetries(ctx, tx)
		return err
	})
	if err != nil || len(finished) == 0 {
		return list, err
	}
	return list, f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, m := range finished {
			if _, _, err := tx.Exec(ctx, "DELETE FROM vain WHERE branch = ? AND lsn = ?", m.branch, m.To); err != nil {
				return err
			}
		}
		return nil
	})
}
