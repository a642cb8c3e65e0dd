package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// This file is the sender's part of command order; relay/command_order.go describes the protocol. A command gets its
// position when it is committed, because the commands of one stream may be on several branches, which are shipped
// independently. Its predecessors are looked up for each transmission.

// addPosition places command r, which is row id of a branch, at the end of its stream.
func addPosition(ctx context.Context, tx *sqlite.Tx, branch, id int64, r *record.Record) error {
	_, _, err := tx.Exec(ctx, `INSERT INTO command_order
			(branch, lsn, tenant, from_run, to_node, to_run, epoch, n, expires_us)
		SELECT b.id, ?, b.tenant, r.name, ?, ?, (SELECT epoch FROM meta WHERE id = 1), ?, ?
		FROM branch b
		JOIN run r ON r.id = b.run
		WHERE b.id = ?`,
		r.LSN, r.ToNode, r.ToRun, id, sqlite.NullIfZero(r.Expires), branch)
	return err
}

// joinCreatorStream moves the hand-over with outbox.id id to the stream of the run that created its input.
func joinCreatorStream(ctx context.Context, tx *sqlite.Tx, id int64, c Creator) error {
	_, _, err := tx.Exec(ctx, `UPDATE command_order
		SET from_run = COALESCE((SELECT r.name FROM branch b JOIN run r ON r.id = b.run WHERE b.id = ?), from_run)
		WHERE (branch, lsn) = (SELECT branch, lsn FROM outbox WHERE id = ?)`,
		c.Branch, id)
	if err != nil {
		return fmt.Errorf("store the stream of record %d: %w", id, err)
	}
	return nil
}

// These fragments select the predecessors p of position c at steady time ?1. A row that can no longer be a predecessor
// is deleted (see table command_order), so the latest is found with one seek. Without the unary plus, SQLite seeks
// by epoch alone (TestCommandOrderQueryPlans).
const (
	predecessorJoins = ` FROM command_order p
		CROSS JOIN branch b ON b.id = p.branch
		CROSS JOIN run r ON r.id = b.run`
	precedes = ` p.tenant = c.tenant AND p.from_run = c.from_run AND p.to_node = c.to_node AND p.to_run = c.to_run
		AND (p.epoch, p.n) < (+c.epoch, +c.n)
		AND (p.expires_us IS NULL OR p.expires_us > ?1)`
	latestOnly     = " ORDER BY p.epoch DESC, p.n DESC LIMIT 1"
	predecessorRef = "r.name || '/' || b.ulid || '/' || p.lsn"

	// The last condition excludes a command that is not resent, because a salvage has lost its row in unreceipted.
	latestAwaited = predecessorJoins + ` WHERE` + precedes + `
		AND p.receipted = 0
		AND (p.lsn > b.shipped OR EXISTS (SELECT 1 FROM unreceipted WHERE branch = p.branch AND lsn = p.lsn))` +
		latestOnly
	latestReceipted = predecessorJoins + ` CROSS JOIN receipt t ON t.branch = p.branch AND t.lsn = p.lsn
		WHERE` + precedes + ` AND p.receipted = 1` + latestOnly

	withPosition = "WITH c (tenant, from_run, to_node, to_run, epoch, n) AS (SELECT ?2, ?3, ?4, ?5, ?6, ?7) "
)

// orderQuery is one statement, so that a receipt cannot hide a predecessor by committing between its lookups.
const orderQuery = `SELECT
		c.from_run,
		c.epoch,
		c.n,
		COALESCE((SELECT ` + predecessorRef + latestAwaited + `), ''),
		COALESCE((SELECT ` + predecessorRef + latestReceipted + `), ''),
		COALESCE((SELECT t.epoch` + latestReceipted + `), 0)
	FROM command_order c
	WHERE c.branch = ?2 AND c.lsn = ?3`

// setOrder sets r.Order for the next transmission, if r is a command that has a position.
func (o *Outbox) setOrder(ctx context.Context, branch int64, r *record.Record) error {
	if r.Kind != record.Command || o.Expired(r) {
		return nil
	}

	order := record.Order{Tenant: r.Key.Tenant, ToRun: r.ToRun}
	err := o.store.Get(ctx, orderQuery, []any{o.store.SteadyUS(), branch, r.LSN},
		&order.Run, &order.Epoch, &order.N, &order.After, &order.Receipted, &order.ReceiptEpoch)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if sqlite.IsDamage(err) {
		o.report(ctx, r.Key.Tenant, r.Key.Run, r.Key.Branch, &damagedRecord{branch, r.LSN, err})
	}
	if err != nil {
		return fmt.Errorf("find the predecessors of command %d: %w", r.LSN, err)
	}

	r.Order = &order
	return nil
}

// forgetExpired deletes the positions of expired commands. It runs with each receipt, because the search for an awaited
// predecessor passes over them again only after the later commands have their receipts.
func forgetExpired(ctx context.Context, tx *sqlite.Tx) error {
	if _, _, err := tx.Exec(ctx, "DELETE FROM command_order WHERE expires_us <= ?", tx.SteadyUS); err != nil {
		return fmt.Errorf("delete the positions of expired commands: %w", err)
	}
	return nil
}

// AnswerWaiting handles a receipt in which Waiting is set. It reports whether the receiver may release the command,
// because no predecessor will be sent anymore. Otherwise, with m.Resend, it makes the predecessors due for a resend.
// This database need not know the waiting command itself.
func (o *Outbox) AnswerWaiting(ctx context.Context, m *record.Receipt) (release bool, err error) {
	p := m.Waiting
	args := []any{o.store.SteadyUS(), p.Tenant, p.Run, m.From, p.ToRun, p.Epoch, p.N}

	var awaited, restored bool
	err = o.store.Get(ctx, withPosition+`SELECT
			COALESCE((SELECT 1`+latestAwaited+`), 0),
			COALESCE((SELECT t.db = ?8 AND t.epoch < ?9`+latestReceipted+`), 0)
		FROM c`,
		append(args, m.DB, m.Epoch), &awaited, &restored)
	if err != nil {
		return false, fmt.Errorf("find the commands that node %s waits for: %w", m.From, err)
	}

	release = !awaited && !restored
	if release || !m.Resend {
		return release, nil
	}

	err = o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if restored { // the receiver's birth has not arrived yet
			_, err := resendReceipted(ctx, tx, "receiver = ?1 AND epoch < ?2 AND db = ?3", m.From, m.Epoch, m.DB)
			if err != nil {
				return err
			}
		}

		_, _, err := tx.Exec(ctx, withPosition+`UPDATE unreceipted SET next_us = min(next_us, ?1)
			WHERE (branch, lsn) IN (
				SELECT p.branch, p.lsn FROM c CROSS JOIN command_order p WHERE`+precedes+` AND p.receipted = 0
			)`,
			args...)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("schedule resend of commands to node %s: %w", m.From, err)
	}
	return false, nil
}
