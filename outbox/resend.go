package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
)

// Answer is one batch of the response to a consumer's resend request.
type Answer struct {
	Events []record.Record // in LSN order; a dead event is replaced by its mark
	Hole   *record.Hole    // deleted records that precede Events; nil if no record in the range was deleted
	Upto   int64           // last LSN of the range that this batch covers
	// Complete means that the whole requested range was shipped. Withheld and pending records are never resent.
	Complete bool
}

// resendBatch is the maximum number of records read for one Answer. It is a multiple of stride.
const resendBatch = 4 * stride

// Answer returns the first batch of shipped events in the range g. For the next batch, call it again with g.From set to
// Upto + 1. A branch of a removed run is answered with a hole, and so is a range of an unknown branch. If g.Mark is set,
// every event is replaced by a mark. A range that names another database gets an empty answer that is not Complete.
func (o *Outbox) Answer(ctx context.Context, tenant string, g record.Range) (a Answer, err error) {
	db, err := o.DB(ctx)
	if err != nil || g.DB != "" && g.DB != db {
		return Answer{Upto: g.To}, err
	}
	tx, err := snapshot(ctx, o.store) // retention may delete records concurrently
	if err != nil {
		return Answer{}, fmt.Errorf("read records to resend: %w", err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	b := record.Hole{Branch: g.Branch, DB: db}
	var id, shipped, gone, head, tail int64
	err = tx.QueryRowContext(ctx, `SELECT b.id, b.gen, b.epoch, COALESCE(p.ulid, ''), b.fork_lsn, min(b.shipped, b.exportable), max(b.gone_lsn, b.fork_lsn), b.head_lsn, b.tail_id
		FROM branch b JOIN run r ON r.id = b.run LEFT JOIN branch p ON p.id = b.parent WHERE b.ulid = ?1 AND b.tenant = ?2 AND r.name = ?3
		UNION ALL SELECT 0, gen, epoch, parent, fork_lsn, shipped, shipped, 0, 0 FROM removed_branch WHERE ulid = ?1 AND tenant = ?2 AND run_name = ?3`,
		g.Branch, tenant, g.Run).
		Scan(&id, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &shipped, &gone, &head, &tail)
	if errors.Is(err, sql.ErrNoRows) {
		return Answer{Hole: &record.Hole{Branch: g.Branch, Gen: 1, From: g.From, To: g.To, DB: db}, Upto: g.To, Complete: true}, nil
	}
	if err != nil {
		return Answer{}, fmt.Errorf("find branch %s: %w", g.Branch, err)
	}
	if g.From <= gone && gone > b.ForkLSN {
		b.From, b.To = b.ForkLSN+1, gone
		a.Hole = &b
	}
	from, to := max(g.From-1, gone), min(g.To, shipped)
	a.Upto = min(to, (from+resendBatch)/stride*stride)
	if a.Complete = g.To <= shipped; a.Upto <= from {
		a.Upto = g.To
		return a, nil
	}
	a.Events, err = o.readEvents(ctx, tx, chain{id, head, tail}, from, a.Upto)
	if err != nil {
		return Answer{}, fmt.Errorf("read branch %s after %d: %w", g.Branch, from, err)
	}
	var confirmed int64
	if g.Confirm {
		if err := tx.QueryRowContext(ctx, "SELECT epoch FROM meta WHERE id = 1").Scan(&confirmed); err != nil {
			return Answer{}, fmt.Errorf("read epoch: %w", err)
		}
	}
	for i := range a.Events {
		e := &a.Events[i]
		e.DB, e.Confirmed = db, confirmed
		e.Node, e.Key, e.Gen, e.Epoch = o.node, record.BranchKey{Tenant: tenant, Run: g.Run, Branch: g.Branch}, b.Gen, b.Epoch
		if g.Mark && !e.IsMark() {
			*e = e.Mark(record.Dead{Reason: record.Undelivered})
		}
	}
	return a, nil
}

// eventRangeQuery reads the events (?2, ?3] of a branch, walking backwards from the record with ID ?1.
const eventRangeQuery = `WITH RECURSIVE walk (id, prev_id, lsn) AS (
	SELECT id, prev_id, lsn FROM outbox WHERE id = ?1
	UNION ALL SELECT o.id, o.prev_id, o.lsn FROM walk w JOIN outbox o ON o.id = w.prev_id WHERE w.lsn > ?2 + 1)
	SELECT o.lsn, o.step, o.kind, o.prevlsn, o.occurred_us, o.recorded_us, o.type, COALESCE(o.subject, ''), COALESCE(o.correlation, ''),
		COALESCE(o.causation, ''), COALESCE(o.trace, ''), o.data, d.attempts, COALESCE(d.first_error, ''), COALESCE(d.last_error, '')
	FROM walk w JOIN outbox o ON o.id = w.id LEFT JOIN dead d ON d.branch = o.branch AND d.lsn = o.lsn AND d.reason = 'poison' AND d.requeued_us IS NULL
	WHERE w.lsn <= ?3 AND o.kind = 1 ORDER BY w.lsn`

func (o *Outbox) readEvents(ctx context.Context, tx *sql.Tx, p chain, from, to int64) (list []record.Record, err error) {
	start, err := p.walkStart(ctx, tx, to)
	if err != nil {
		return nil, err
	}
	rows, err := tx.QueryContext(ctx, eventRangeQuery, start, from, to)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var r record.Record
		dead, strikes := record.Dead{Reason: "poison"}, sql.NullInt64{}
		if err := rows.Scan(&r.LSN, &r.Step, &r.Kind, &r.PrevLSN, &r.Occurred, &r.Recorded, &r.Type, &r.Subject, &r.Correlation,
			&r.Causation, &r.Trace, &r.Data, &strikes, &dead.FirstError, &dead.LastError); err != nil {
			return nil, err
		}
		if strikes.Valid {
			dead.Attempts = strikes.Int64
			r = r.Mark(dead)
		}
		list = append(list, r)
	}
	return list, rows.Err()
}
