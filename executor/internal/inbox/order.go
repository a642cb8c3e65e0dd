package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// A command from another node is ready when the predecessors in its record.Order have been received. Until then it
// waits in table waiting_command, and its content is an unassigned inbox row that never becomes due. Its LSN and ID are
// recorded only on release, so its own successors wait too.
//
// A stream is released by position. A ready command first releases all earlier ones that still wait: their sender has
// given them up, and they must not be consumed after it.

// NeverDue is inbox.due_us of a command that waits for a predecessor.
const NeverDue = 1 << 62

// stream identifies the commands from one run of another node to one run.
type stream struct{ node, tenant, fromRun, toRun string }

// inStream matches the unreleased rows of waiting_command in a stream, given stream.args.
const inStream = "node = ?1 AND tenant = ?2 AND from_run = ?3 AND to_run = ?4 AND outcome IS NULL"

func (s stream) args(more ...any) []any {
	return append([]any{s.node, s.tenant, s.fromRun, s.toRun}, more...)
}

// receiveInOrder is receiveOne, unless the message is a command that must wait. It also releases the command's
// successors.
func receiveInOrder(ctx context.Context, tx *sqlite.Tx, in *ingress.Inbound) (record.Outcome, error) {
	if in.CopyOf != nil {
		if arrived, err := hasArrived(ctx, tx, in.CopyOf); err != nil || arrived {
			return record.Duplicate, err
		}
	}
	if in.LSN == 0 {
		return receiveOne(ctx, tx, in)
	}

	ref, o := record.CommandRef(in.From, in.LSN), in.Order
	if o == nil { // requeued, or committed by version 0.2.0 or earlier; another transmission of it may be waiting
		n, _, err := tx.Exec(ctx, `UPDATE waiting_command SET ready = 1
			WHERE node = ? AND tenant = ? AND ref = ? AND outcome IS NULL`,
			in.FromNode, in.From.Tenant, ref)
		if err != nil {
			return record.Waiting, err
		}
		if n > 0 {
			return record.Waiting, nil
		}
		return receiveOne(ctx, tx, in)
	}

	s := stream{in.FromNode, o.Tenant, o.Run, o.ToRun}
	seen, err := s.received(ctx, tx, ref)
	if err != nil {
		return record.Duplicate, err
	}
	if seen {
		return record.Duplicate, nil
	}

	missing, err := s.missing(ctx, tx, o)
	if err != nil {
		return "", err
	}

	var others, behind bool
	err = tx.Get(ctx, `SELECT
			EXISTS (SELECT 1 FROM waiting_command WHERE `+inStream+`),
			EXISTS (SELECT 1 FROM waiting_command WHERE `+inStream+` AND (epoch, n) <= (?5, ?6))`,
		s.args(o.Epoch, o.N), &others, &behind)
	if err != nil {
		return "", fmt.Errorf("look up the commands before %s: %w", ref, err)
	}

	outcome := record.Waiting
	if missing != "" || behind {
		err = s.storeWaiting(ctx, tx, in, missing)
	} else {
		outcome, err = receiveOne(ctx, tx, in)
	}
	if err != nil {
		return outcome, err
	}
	if missing != "" || !others {
		return outcome, nil
	}
	return outcome, s.release(ctx, tx)
}

// hasArrived reports whether a command was received or is waiting.
func hasArrived(ctx context.Context, tx *sqlite.Tx, c *ingress.Command) (bool, error) {
	s, ref := stream{node: c.Node, tenant: c.Key.Tenant}, record.CommandRef(c.Key, c.LSN)
	if waiting, err := s.holds(ctx, tx, ref); err != nil || waiting {
		return waiting, err
	}
	return s.received(ctx, tx, ref)
}

// holds reports whether a command has a row in waiting_command.
func (s stream) holds(ctx context.Context, tx *sqlite.Tx, ref string) (yes bool, err error) {
	err = tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM waiting_command WHERE node = ? AND tenant = ? AND ref = ?)",
		[]any{s.node, s.tenant, ref}, &yes)
	if err != nil {
		return false, fmt.Errorf("look up waiting command %s: %w", ref, err)
	}
	return yes, nil
}

// received reports whether the LSN of a command is recorded.
func (s stream) received(ctx context.Context, tx *sqlite.Tx, ref string) (yes bool, err error) {
	key, lsn, _ := record.SplitCommandRef(s.tenant, ref)
	err = tx.Get(ctx, `SELECT hi >= ?5
		FROM seen_lsn
		WHERE node = ?1 AND tenant = ?2 AND run_name = ?3 AND branch = ?4 AND lo <= ?5
		ORDER BY lo DESC LIMIT 1`,
		[]any{s.node, key.Tenant, key.Run, key.Branch, lsn}, &yes)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("look up command %s: %w", ref, err)
	}
	return yes, nil
}

// missing returns a predecessor that has yet to be received, or "".
func (s stream) missing(ctx context.Context, tx *sqlite.Tx, o *record.Order) (ref string, err error) {
	if o.After != "" {
		seen, err := s.received(ctx, tx, o.After)
		if err != nil {
			return o.After, err
		}
		if !seen {
			return o.After, nil
		}
	}
	if o.Receipted == "" {
		return "", nil
	}

	// A receipted command is resent only to the database that confirmed it, after a restore.
	var restored bool
	err = tx.Get(ctx, "SELECT first_epoch <= ?1 AND ?1 < epoch FROM meta WHERE id = 1", []any{o.ReceiptEpoch}, &restored)
	if err != nil {
		return "", err
	}
	if !restored {
		return "", nil
	}

	seen, err := s.received(ctx, tx, o.Receipted)
	if err != nil {
		return o.Receipted, err
	}
	if !seen {
		return o.Receipted, nil
	}
	return "", nil
}

// storeWaiting stores a command that cannot be delivered yet. For a resend, it only replaces the predecessors. An
// invalid command becomes a dead letter at once, but keeps its place in the stream.
func (s stream) storeWaiting(ctx context.Context, tx *sqlite.Tx, in *ingress.Inbound, missing string) error {
	ref, o := record.CommandRef(in.From, in.LSN), in.Order

	// Match by position, because a restore of the sender may have given the command and its predecessors new keys.
	_, _, err := tx.Exec(ctx, `UPDATE waiting_command
		SET after_ref = ?7, receipted_ref = ?8, receipt_epoch = ?9, ready = max(ready, ?10)
		WHERE `+inStream+` AND epoch = ?5 AND n = ?6`,
		s.args(o.Epoch, o.N, o.After, o.Receipted, o.ReceiptEpoch, missing == "")...)
	if err != nil {
		return fmt.Errorf("update waiting command %s: %w", ref, err)
	}
	stored, err := s.holds(ctx, tx, ref)
	if err != nil {
		return err
	}
	if stored { // a resend
		return nil
	}

	a, fault := arrivalOf(in), faultOf(in)
	a.waiting = fault == ""
	a.expireAt(tx, in.Expires)
	row, err := Insert(ctx, tx, 0, a, fault)
	if err != nil {
		return err
	}
	if fault != "" {
		row = 0
	}

	_, _, err = tx.Exec(ctx, `INSERT INTO waiting_command (
			node, tenant, from_run, to_run, epoch, n, ref, after_ref, receipted_ref, receipt_epoch,
			ready, named, input, occurred_us, expires_us
		)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 1, ?, ?, ?)`,
		s.args(o.Epoch, o.N, ref, o.After, o.Receipted, o.ReceiptEpoch,
			missing == "", sqlite.NullIfZero(row), in.Occurred, sqlite.NullIfZero(a.Expires))...)
	if err != nil {
		return fmt.Errorf("store waiting command %s: %w", ref, err)
	}

	if missing != "" {
		tx.Warn("command waits for an earlier command from the same run",
			"tenant", s.tenant, "run", s.toRun, "id", a.ID, "from", s.node, "after", missing)
	}
	return nil
}

// EndWait makes the waiting command with the given inbox.id ready.
func EndWait(ctx context.Context, tx *sqlite.Tx, row int64) error {
	if _, _, err := tx.Exec(ctx, "UPDATE waiting_command SET ready = 1 WHERE input = ?", row); err != nil {
		return fmt.Errorf("end the wait of input %d: %w", row, err)
	}
	return nil
}
