package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Bury turns the first pending record of a branch into a dead letter, so that the branch can continue. lsn and id are
// the record's LSN and outbox.id. If dropped is set, the record is also marked as dropped by an operator.
func Bury(ctx context.Context, tx *sqlite.Tx, branch, lsn, id int64, dropped bool) error {
	q, err := queueOf(ctx, tx, branch, lsn)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `INSERT INTO dead (
			branch, lsn, record, reason, deliveries, attempts,
			first_error, first_us, last_error, last_us, dropped_us
		)
		SELECT
			id, ?1, ?5, 'poison', deliveries, attempts,
			first_error, COALESCE(first_us, ?2), last_error, ?2, iif(?3, ?2, NULL)
		FROM `+q.table+`
		WHERE id = ?4`,
		lsn, tx.NowUS, dropped, branch, id)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "UPDATE "+q.table+" SET "+resetAttempts+" WHERE id = ?", branch)
	return err
}

const causeOvertaken = "a later message on its topic was sent first"

// deadLetterOvertaken turns skipped messages into dead letters.
func deadLetterOvertaken(ctx context.Context, tx *sqlite.Tx, branch int64, list []Overtaken) error {
	for _, m := range list {
		if _, err := deadLetterUnsent(ctx, tx, branch, m.LSN, m.ID, causeOvertaken); err != nil {
			return err
		}
	}
	return nil
}

// deadLetterUnsent makes a dead letter of a record that is skipped without a delivery, unless it has been dropped
// meanwhile.
func deadLetterUnsent(ctx context.Context, tx *sqlite.Tx, branch, lsn, id int64, cause string) (stored bool, err error) {
	n, _, err := tx.Exec(ctx, `INSERT INTO dead
			(branch, lsn, record, reason, attempts, first_error, first_us, last_error, last_us)
		VALUES (?1, ?2, ?3, 'poison', 0, ?4, ?5, ?4, ?5)
		ON CONFLICT DO NOTHING`,
		branch, lsn, id, cause, tx.NowUS)
	if err != nil {
		return false, fmt.Errorf("store record %d as a dead letter: %w", id, err)
	}
	return n > 0, nil
}

// DropPending drops a pending message anywhere in its queue, which skips the message when it gets there. lsn and id are
// as for Bury.
func DropPending(ctx context.Context, tx *sqlite.Tx, branch, lsn, id int64) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO dead
			(branch, lsn, record, reason, attempts, first_error, first_us, last_error, last_us, dropped_us)
		VALUES (?1, ?2, ?3, 'poison', 0, ?4, ?5, ?4, ?5, ?5)
		ON CONFLICT DO UPDATE SET record = ?3, reason = 'poison', dropped_us = ?5`,
		branch, lsn, id, "dropped while pending", tx.NowUS)
	if err != nil {
		return err
	}

	// A relay that has already read the message reads it again; see Watch.
	_, _, err = tx.Exec(ctx, "UPDATE meta SET rewinds = rewinds + 1 WHERE id = 1")
	return err
}

// DropCommand is DropPending for the command with an input ID in the stream of p to a node. It reports false if that command
// is not pending, or has expired. One that is in flight may still arrive.
func DropCommand(ctx context.Context, tx *sqlite.Tx, p record.Position, node, inputID string) (bool, error) {
	var branch, lsn, id int64
	var onProbation bool
	err := tx.Get(ctx, pendingCommandQuery, []any{p.Tenant, p.Run, node, p.ToRun, inputID, tx.SteadyUS},
		&branch, &lsn, &id, &onProbation)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("find command %s: %w", inputID, err)
	}

	if onProbation {
		return true, Bury(ctx, tx, branch, lsn, id, true)
	}
	return true, DropPending(ctx, tx, branch, lsn, id)
}

var pendingCommandQuery = `SELECT p.branch, p.lsn, command.id, b.hold_us IS NOT NULL AND p.lsn = b.shipped + 1
	FROM command_order p
	CROSS JOIN branch b ON b.id = p.branch
	CROSS JOIN outbox command ON command.id = (SELECT o.id FROM ` + chain.Records.At("p.branch", "p.lsn") + `)
	WHERE p.tenant = ? AND p.from_run = ? AND p.to_node = ? AND p.to_run = ? AND p.receipted = 0
		AND p.lsn > b.shipped AND command.input_id = ? AND (p.expires_us IS NULL OR p.expires_us > ?)`

// Requeued records that a requeued dead letter was acknowledged by the broker or was withheld, so it is no longer a
// dead letter. If expired is set, the record was not sent and is listed as expired instead.
func (o *Outbox) Requeued(ctx context.Context, fence int64, it *Item, expired bool) error {
	return o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		query := "DELETE FROM dead WHERE branch = ? AND lsn = ? AND requeued_us IS NOT NULL"
		if expired {
			query = `UPDATE dead SET reason = 'expired', requeued_us = NULL
				WHERE branch = ? AND lsn = ? AND requeued_us IS NOT NULL`
		}
		if _, _, err := tx.Exec(ctx, query, it.Branch, it.LSN); err != nil {
			return fmt.Errorf("acknowledge requeued record %d of branch %d: %w", it.LSN, it.Branch, err)
		}

		sent := !expired && !it.Withheld
		if it.Kind == record.Command && sent {
			return awaitReceipts(ctx, tx, it.Branch, []Awaited{{LSN: it.LSN, Receiver: it.ToNode}})
		}
		if it.Kind == record.Message && !expired {
			return o.trackRequeued(ctx, tx, it)
		}
		if it.Kind == record.Event {
			return logRequeuedEvent(ctx, tx, it)
		}
		return nil
	})
}

// RequeuedSuperseded records that a requeued dead letter was not sent because it is superseded. It is listed as
// superseded from now on.
func (o *Outbox) RequeuedSuperseded(ctx context.Context, fence int64, it *Item) error {
	return o.writeFenced(ctx, fence, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `UPDATE dead SET reason = 'superseded', requeued_us = NULL
			WHERE branch = ? AND lsn = ? AND requeued_us IS NOT NULL`,
			it.Branch, it.LSN)
		if err != nil {
			return fmt.Errorf("mark requeued record %d of branch %d as superseded: %w", it.LSN, it.Branch, err)
		}
		return nil
	})
}

// logRequeuedEvent logs the shipment of a requeued event, so that heads announce it. If the broker lost the event, no
// gap would reveal that, because the consumer already has its mark.
func logRequeuedEvent(ctx context.Context, tx *sqlite.Tx, it *Item) error {
	_, seq, err := tx.Exec(ctx, "INSERT INTO ship_log (branch, upto, at_us) VALUES (?, ?, ?)",
		it.Branch, it.LSN, tx.NowUS)
	if err != nil {
		return fmt.Errorf("log shipment of requeued record %d of branch %d: %w", it.LSN, it.Branch, err)
	}

	_, _, err = tx.Exec(ctx, "UPDATE branch SET ship_seq = ?1, event_seq = ?1, requeue_seq = ?1 WHERE id = ?2",
		seq, it.Branch)
	if err != nil {
		return fmt.Errorf("log shipment of requeued record %d of branch %d: %w", it.LSN, it.Branch, err)
	}
	return nil
}

// Cause is a group of dead letters that have the same last error.
type Cause struct {
	Cause           string // the last error
	Records         int64
	FirstUS, LastUS int64 // earliest and latest failure in the group, in microseconds
}

// Causes counts the dead letters by cause and returns up to 1,000 causes, the most frequent first. An empty tenant or
// run matches all.
func (o *Outbox) Causes(ctx context.Context, tenant, run string) ([]Cause, error) {
	return sqlite.All(ctx, o.store, "count dead letters by cause",
		`SELECT COALESCE(d.last_error, ''), count(*), min(d.first_us), max(d.last_us)
		FROM dead d
		JOIN branch b ON b.id = d.branch
		JOIN run r ON r.id = b.run`+joinDeviceQueue("d")+`
		WHERE d.reason = 'poison'
			AND d.dropped_us IS NULL
			AND d.lsn <= COALESCE(q.shipped, b.shipped)
			AND (?1 = '' OR b.tenant = ?1)
			AND (?2 = '' OR r.name = ?2)
		GROUP BY 1
		ORDER BY 2 DESC, 1
		LIMIT 1000`,
		[]any{tenant, run}, func(c *Cause) []any { return []any{&c.Cause, &c.Records, &c.FirstUS, &c.LastUS} })
}
