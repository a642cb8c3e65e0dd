package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// This file gives the relay access to the received commands that wait for a predecessor. The inbox stores and releases
// them.

// NextWaiting returns the first waiting command of the stream that follows that of after. The zero value starts the
// iteration, and is returned at its end.
func (o *Outbox) NextWaiting(ctx context.Context, after ingress.Waiting) (w ingress.Waiting, err error) {
	// The maximum epoch makes the seek skip the rest of the stream.
	err = o.store.Get(ctx, `SELECT node, tenant, from_run, to_run, epoch, n
		FROM waiting_command
		WHERE outcome IS NULL AND (node, tenant, from_run, to_run, epoch) > (?, ?, ?, ?, 9223372036854775807)
		ORDER BY node, tenant, from_run, to_run, epoch, n
		LIMIT 1`,
		[]any{after.Node, after.Tenant, after.Run, after.ToRun},
		&w.Node, &w.Tenant, &w.Run, &w.ToRun, &w.Epoch, &w.N)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return ingress.Waiting{}, fmt.Errorf("list waiting commands: %w", err)
	}
	return w, nil
}

// EndWait lets the executor release a waiting command, at its sender's request.
func (o *Outbox) EndWait(ctx context.Context, w ingress.Waiting) error {
	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `UPDATE waiting_command SET ready = 1
			WHERE outcome IS NULL AND (node, tenant, from_run, to_run, epoch, n) = (?, ?, ?, ?, ?, ?)`,
			w.Node, w.Tenant, w.Run, w.ToRun, w.Epoch, w.N)
		if err != nil {
			return fmt.Errorf("end the wait of a command from node %s: %w", w.Node, err)
		}
		return nil
	})
}

// TakeReleased removes and returns a batch of released commands, with the outcomes for their receipts. Only their
// fields FromNode, From and LSN are set.
func (o *Outbox) TakeReleased(ctx context.Context) (list []ingress.Inbound, outcomes []record.Outcome, err error) {
	const released = "SELECT id FROM waiting_command WHERE outcome > '' LIMIT 256"
	ids, err := sqlite.RowIDs(ctx, o.store, "find released commands", released)
	if err != nil {
		return nil, nil, err
	}
	if len(ids) == 0 {
		return nil, nil, nil
	}

	err = o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		list, outcomes = nil, nil
		return sqlite.EachRow(ctx, tx, "take released commands",
			"DELETE FROM waiting_command WHERE id IN ("+released+") RETURNING node, tenant, ref, outcome", nil,
			func(rows *sql.Rows) error {
				var in ingress.Inbound
				var tenant, ref string
				var outcome record.Outcome
				err := rows.Scan(&in.FromNode, &tenant, &ref, &outcome)
				in.From, in.LSN, _ = record.SplitCommandRef(tenant, ref)
				list, outcomes = append(list, in), append(outcomes, outcome)
				return err
			})
	})
	return list, outcomes, err
}
