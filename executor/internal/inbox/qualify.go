package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// QualifyCommands qualifies the automatic IDs of the unshipped commands for other nodes, and returns their number. They
// are in the outbox, or wait in the inbox as timers or for their hand-over. A restore calls it if the database may have
// been rolled back; see ingress.QualifyID. If ctx ends, it fails.
func QualifyCommands(ctx context.Context, tx *sqlite.Tx) (n int64, err error) {
	inOutbox, err := qualifyOutbox(ctx, tx)
	if err != nil {
		return 0, err
	}

	inInbox, err := qualifyInbox(ctx, tx)
	if err != nil {
		return 0, err
	}
	return inOutbox + inInbox, nil
}

func qualifyOutbox(ctx context.Context, tx *sqlite.Tx) (n int64, err error) {
	for branch := int64(0); ; {
		err := tx.Get(ctx,
			"SELECT id FROM branch NOT INDEXED WHERE id > ? AND shipped < exportable ORDER BY id LIMIT 1",
			[]any{branch}, &branch)
		if errors.Is(err, sql.ErrNoRows) {
			return n, nil
		}
		if err != nil {
			return 0, fmt.Errorf("find pending commands: %w", err)
		}

		more, err := outbox.QualifyCommands(ctx, tx, branch)
		if err != nil {
			return 0, err
		}
		n += more
	}
}

func qualifyInbox(ctx context.Context, tx *sqlite.Tx) (n int64, err error) {
	for at := (cursor{}); ctx.Err() == nil; {
		var id string
		var arrived, branch, step int64
		err := tx.Get(ctx, `SELECT due_us, id, input_id, arrived_us, created_branch, created_step
			FROM inbox i INDEXED BY inbox_pending
			WHERE run IS NULL AND `+PendingSQL+` AND (due_us, id) > (?, ?) AND created_branch IS NOT NULL
			ORDER BY due_us, id LIMIT 1`,
			[]any{at.due, at.id}, &at.due, &at.id, &id, &arrived, &branch, &step)
		if errors.Is(err, sql.ErrNoRows) {
			return n, nil
		}
		if err != nil {
			return 0, fmt.Errorf("find commands that await a hand-over: %w", err)
		}

		shipped, err := outbox.ShippedStep(ctx, tx, branch)
		if err != nil {
			return 0, err
		}
		if qualified, ok := ingress.QualifyID(id, arrived); ok && step > shipped {
			n++
			if _, _, err := tx.Exec(ctx, "UPDATE inbox SET input_id = ? WHERE id = ?", qualified, at.id); err != nil {
				return 0, fmt.Errorf("qualify the ID of input %s: %w", id, err)
			}
		}
	}

	return 0, context.Cause(ctx)
}

// seenUnderOtherID reports whether a command has already arrived under the other form of its ID. The sender was then
// restored between the two deliveries.
func seenUnderOtherID(ctx context.Context, tx *sqlite.Tx, a *Arrival, other string) (seen bool, err error) {
	err = tx.Get(ctx, `SELECT EXISTS (
			SELECT 1
			FROM seen
			WHERE tenant = ? AND run_name = ? AND input_id = ? AND created_us = ? AND hash = ?
		)`,
		[]any{a.Tenant, a.Run, other, a.CreatedUS, a.Hash()}, &seen)
	if err != nil {
		return false, fmt.Errorf("look up input %s: %w", other, err)
	}
	return seen, nil
}
