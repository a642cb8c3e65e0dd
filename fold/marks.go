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

// vainTimes is how often an event is asked for in vain before a mark will do.
const vainTimes = 5

const retryMarks = "INSERT INTO vain (branch, lsn, times) SELECT branch, lsn, 0 FROM record INDEXED BY record_mark WHERE mark = 1 AND shown = 1"

// RetryMarks has all events asked for again in whose place there are marks. It is called before a Subscriber runs.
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

// vain counts an answer that had all but the event that was asked for, the last one of its range.
func vain(ctx context.Context, tx *sqlite.Tx, where record.Topic, a *record.Answered) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO vain (branch, lsn, times)
		SELECT b.id, ?1, 1 FROM branch b JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		WHERE b.ulid = ?2 AND r.tenant = ?3 AND r.name = ?4 AND n.name = ?5
			AND NOT EXISTS (SELECT 1 FROM record e WHERE e.branch = b.id AND e.lsn = ?1 AND e.shown = 1 AND e.mark = 0)
			AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND ?1 BETWEEN o.lo AND o.hi)
		ON CONFLICT DO UPDATE SET times = min(times + 1, ?6)`,
		a.To, a.Branch, where.Tenant, where.Run, where.Node, vainTimes)
	return err
}

// lateMark has the event of a mark asked for if heads have told of a requeued one before: they overtake what waits at the broker.
func lateMark(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO vain (branch, lsn, times) SELECT id, ?, 0 FROM branch WHERE id = ? AND requeue_seq > 0 ON CONFLICT DO NOTHING", lsn, branch)
	return err
}

// tried says how often an event was asked for in vain.
func (f *Fold) tried(ctx context.Context, branch, lsn int64) (times int, err error) {
	err = f.store.Get(ctx, "SELECT times FROM vain WHERE branch = ? AND lsn = ?", []any{branch, lsn}, &times)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return times, err
}

// listRetries sorts the events that were asked for: open ones have a mark that may be replaced; the others have come, or never
// will, since the node has removed them or a rewind has taken them back.
func listRetries(ctx context.Context, tx *sql.Tx) (open, over []missing, err error) {
	rows, err := tx.QueryContext(ctx, `SELECT r.tenant, b.id, n.name, r.name, b.ulid, v.lsn, v.lsn, r.id,
			e.mark AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND v.lsn BETWEEN o.lo AND o.hi)
		FROM vain v JOIN record e ON e.branch = v.branch AND e.lsn = v.lsn AND e.shown = 1
		JOIN branch b ON b.id = v.branch JOIN run r ON r.id = b.run JOIN node n ON n.id = r.node
		WHERE e.mark = 0 OR v.times < ? LIMIT ?`, vainTimes, looks)
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var m missing
		var run int64
		var wanted bool
		if err := rows.Scan(&m.tenant, &m.branch, &m.Node, &m.Run, &m.Branch, &m.From, &m.To, &run, &wanted); err != nil {
			return nil, nil, err
		}
		pieces, err := lineage(ctx, tx, run)
		if err != nil {
			return nil, nil, err
		}
		// No lineage at all: a restore is being heard of.
		if wanted && (len(pieces) == 0 || slices.ContainsFunc(pieces, func(p piece) bool { return p.branch == m.branch && m.To <= p.hi })) {
			open = append(open, m)
		} else {
			over = append(over, m)
		}
	}
	return open, over, rows.Err()
}

// retries lists the marks that are to be replaced, and forgets those that are over.
func (f *Fold) retries(ctx context.Context) (list []missing, err error) {
	var over []missing
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		list, over, err = listRetries(ctx, tx)
		return err
	})
	if err != nil || len(over) == 0 {
		return list, err
	}
	return list, f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, m := range over {
			if _, _, err := tx.Exec(ctx, "DELETE FROM vain WHERE branch = ? AND lsn = ?", m.branch, m.To); err != nil {
				return err
			}
		}
		return nil
	})
}
