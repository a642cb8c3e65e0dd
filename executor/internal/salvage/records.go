package salvage

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// lostCause is the error in a mark, and the last error of a dropped placeholder.
const lostCause = "the record was lost in a damaged database"

// wantedRecords are the records that retention has not deleted. Those include the ones from a dead letter, an
// unreceipted command or a pending device message up to the indexed record from which it is found.
var wantedRecords = `SELECT id, max(fork_lsn, gone_lsn), head_lsn
	FROM branch
	UNION ALL
	SELECT b.id, min(p.lsn) - 1, min(` + chain.CeilSQL("min(p.lsn)") + `, b.gone_lsn)
	FROM (
		SELECT branch, lsn
		FROM dead
		WHERE reason = 'poison' AND dropped_us IS NULL
		UNION
		SELECT branch, lsn
		FROM unreceipted
		UNION
		SELECT m.branch, m.lsn
		FROM device_queue q
		JOIN device_message m ON m.branch = q.id AND m.lsn > q.shipped AND m.lsn <= q.exportable
	) p
	JOIN branch b ON b.id = p.branch
	WHERE p.lsn <= b.gone_lsn
	GROUP BY b.id, ` + chain.CeilSQL("p.lsn")

func replaceRecords(ctx context.Context, tx *sqlite.Tx, left *sqlite.LeftOut) ([]gap, error) {
	gaps, err := findGaps(ctx, tx, "outbox", "lsn", wantedRecords)
	if err != nil {
		return nil, err
	}

	for i := range gaps {
		g := &gaps[i]
		g.What = "records"
		for n, id := range g.ids {
			if err := replaceRecord(ctx, tx, g.branch, g.From+int64(n), id); err != nil {
				return nil, fmt.Errorf("replace records %d to %d of branch %s: %w", g.From, g.To, g.Branch, err)
			}
		}
	}

	if err := rebuildDelivery(ctx, tx, left); err != nil {
		return nil, err
	}
	for i := range gaps {
		if err := countUnshipped(ctx, tx, &gaps[i]); err != nil {
			return nil, fmt.Errorf("count lost pending records: %w", err)
		}
	}

	return gaps, execAll(ctx, tx, chain.Records.Relink(),
		`UPDATE branch SET
				tail_id = COALESCE(
					(SELECT id FROM outbox o WHERE o.branch = branch.id AND o.lsn = branch.head_lsn), 0
				)`)
}

// countUnshipped sets g.Unshipped.
func countUnshipped(ctx context.Context, tx *sqlite.Tx, g *gap) error {
	return tx.Get(ctx, `SELECT max(0, min(?3, b.exportable) - max(?2 - 1, b.shipped)) + (
			SELECT COALESCE(sum((m.lsn > q.shipped) - (m.lsn > b.shipped)), 0)
			FROM device_message m
			JOIN device_queue q ON q.id = m.branch
			WHERE m.branch = ?1 AND m.lsn BETWEEN ?2 AND min(?3, b.exportable)
		)
		FROM branch b
		WHERE b.id = ?1`,
		[]any{g.branch, g.From, g.To}, &g.Unshipped)
}

// neighborsQuery derives what it can about the lost record ?2 of branch ?1 from the rows around it. c is the checkpoint
// that followed it unless that is pruned, n the next record, and p the previous record of the lineage.
//
// The record was not an event if a later row names an earlier event as the last one, if it has or awaits a receipt, or
// if it is in a device queue. Any other record is taken for an event, because a missing event would be a permanent gap
// at the fold.
const neighborsQuery = `SELECT
		COALESCE(c.step, n.step, b.head_step),
		COALESCE(c.committed_us, n.recorded_us, p.recorded_us, b.opened_us),
		COALESCE(iif(p.kind = 1, p.lsn, p.prevlsn), ?2 - 1),
		iif(p.branch = ?1, p.bytes, 0),
		min(COALESCE(c.event_lsn, ?2), COALESCE(n.prevlsn, b.event_lsn)) >= ?2
			AND NOT EXISTS (
				SELECT 1
				FROM branch k
				JOIN outbox f ON f.branch = k.id AND f.lsn = k.fork_lsn + 1
				WHERE k.parent = ?1 AND k.fork_lsn >= ?2 AND f.prevlsn < ?2
			)
			AND NOT EXISTS (SELECT 1 FROM device_message WHERE branch = ?1 AND lsn = ?2)
			AND NOT EXISTS (SELECT 1 FROM unreceipted WHERE branch = ?1 AND lsn = ?2)
			AND NOT EXISTS (SELECT 1 FROM receipt WHERE branch = ?1 AND lsn = ?2),
		COALESCE((SELECT ulid FROM branch WHERE id = b.parent), ''),
		b.fork_step,
		b.fork_lsn,
		COALESCE(b.reason, ''),
		b.opened_us
	FROM branch b
	LEFT JOIN outbox n ON n.id = (SELECT id FROM outbox WHERE branch = ?1 AND lsn > ?2 ORDER BY lsn LIMIT 1)
	LEFT JOIN checkpoint c
		ON c.id = (SELECT id FROM checkpoint WHERE branch = ?1 AND lsn >= ?2 ORDER BY lsn, step LIMIT 1)
			AND c.step <= COALESCE(n.step, b.head_step)
	LEFT JOIN outbox p ON p.branch = iif(?2 - 1 > b.fork_lsn, ?1, b.parent) AND p.lsn = ?2 - 1
	WHERE b.id = ?1`

// replaceRecord stores the placeholder for one record: a mark for an event, and a dropped message for anything else.
// postrider.branch.opened is rebuilt from the branch row instead, because the fold needs it to place the branch.
func replaceRecord(ctx context.Context, tx *sqlite.Tx, branch, lsn, id int64) error {
	r := record.Record{LSN: lsn, Kind: record.Event}
	var opened record.BranchOpened
	var bytes, openedUS int64
	var event bool
	err := tx.Get(ctx, neighborsQuery, []any{branch, lsn}, &r.Step, &r.Recorded, &r.PrevLSN, &bytes, &event,
		&opened.Parent, &opened.ForkStep, &opened.ForkLSN, &opened.Reason, &openedUS)
	if err != nil {
		return err
	}

	var topic, retain any
	opensFork := opened.Parent != "" && lsn == opened.ForkLSN+1
	switch {
	case event && opensFork:
		r.Type = record.TypeBranchOpened
		r.Data = opened.AppendData(nil)
		r.Step = opened.ForkStep
		r.Recorded = openedUS
	case event:
		dead := record.Dead{Reason: record.Damaged, FirstError: lostCause, LastError: lostCause}
		r.Type = record.TypeRecordDead
		r.Data = dead.AppendData(nil)
	default:
		r.Kind = record.Message
		r.Data = []byte{}
		topic = ""
		retain = 0
	}
	r.Occurred = r.Recorded

	_, _, err = tx.Exec(ctx, `INSERT INTO outbox (
			id, branch, lsn, step, kind, prevlsn, bytes, occurred_us, recorded_us, type, topic, retain, data,
			checksum
		)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
		id, branch, lsn, r.Step, int64(r.Kind), r.PrevLSN, bytes, r.Occurred, r.Recorded, r.Type, topic, retain,
		r.Data, outbox.Checksum(branch, &r))
	if err != nil {
		return err
	}

	for _, table := range []string{"dead", "unreceipted", "receipt"} {
		if _, _, err := tx.Exec(ctx, "DELETE FROM "+table+" WHERE branch = ? AND lsn = ?", branch, lsn); err != nil {
			return err
		}
	}
	if event {
		return nil
	}

	_, _, err = tx.Exec(ctx, "UPDATE device_message SET record = ? WHERE branch = ? AND lsn = ?", id, branch, lsn)
	if err != nil {
		return err
	}
	_, _, err = tx.Exec(ctx, `INSERT INTO dead (
			branch, lsn, record, reason, attempts, first_error, first_us, last_error, last_us, dropped_us
		)
		VALUES (?1, ?2, ?3, 'poison', 0, ?4, ?5, ?4, ?5, ?5)`,
		branch, lsn, id, lostCause, tx.NowUS)
	return err
}
