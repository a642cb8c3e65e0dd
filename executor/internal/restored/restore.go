package restored

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/device"
	"postrider/internal/sqlite"
)

// redoPeriod is how long after a restore operators are assumed to repeat their lost work, where nothing else ends that
// assumption.
const redoPeriod = 24 * time.Hour

// Restore describes the last restore or copy of the database. The zero value means that there was none.
type Restore struct {
	steadyUS  int64
	lastInput int64 // highest inbox.id at the time of the restore
}

// Note records that the database was restored or copied now. It also marks the runs that may take a step without
// input, and the queued holds.
func Note(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, `UPDATE meta SET
			restored_us = ?,
			restored_input = COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'inbox'), 0)
		WHERE id = 1`,
		tx.SteadyUS)
	if err != nil {
		return fmt.Errorf("record the restore: %w", err)
	}

	_, _, err = tx.Exec(ctx, `UPDATE run SET replay_us = max(COALESCE(replay_us, 1), ? - updated_us)
		WHERE status NOT IN ('idle', 'done', 'failed')`,
		tx.NowUS)
	if err != nil {
		return fmt.Errorf("record the restore: %w", err)
	}
	return voidQueuedHolds(ctx, tx)
}

// getter is a Store or a Tx.
type getter interface {
	Get(ctx context.Context, query string, args []any, dest ...any) error
}

// Last reads what Note has recorded. It does not change while a node runs.
func Last(ctx context.Context, from getter) (r Restore, err error) {
	err = from.Get(ctx, "SELECT restored_us, restored_input FROM meta WHERE id = 1", nil, &r.steadyUS, &r.lastInput)
	if err != nil {
		return Restore{}, fmt.Errorf("read the last restore: %w", err)
	}
	return r, nil
}

// InputMark returns the mark of an input from its columns id, due_us and replay_us.
func (r Restore) InputMark(row, dueUS, stored int64) int64 {
	if row > r.lastInput {
		return stored
	}
	return max(stored, r.steadyUS-dueUS, 1)
}

// Input is an input that has just been stored.
type Input struct {
	Row   int64
	Mark  int64 // the restore mark of the input's cause
	DueUS int64 // steady time
	// OriginUS is when a command or tick that may be redelivered was created, by the wall clock. It is 0 for other
	// inputs.
	OriginUS int64
}

// MarkInput stores the mark of a new input, if it has one. An input from before the restore also becomes void.
func MarkInput(ctx context.Context, tx *sqlite.Tx, in Input) error {
	mark := Delayed(in.Mark, in.DueUS-tx.SteadyUS)
	var void any
	if in.OriginUS != 0 {
		r, err := Last(ctx, tx)
		if err != nil {
			return err
		}
		if ageUS := r.steadyUS + tx.WallUS - tx.SteadyUS - in.OriginUS; r.steadyUS != 0 && ageUS > 0 {
			mark = max(mark, ageUS)
			void = device.VoidRestored
		}
	}
	if mark == 0 {
		return nil
	}

	_, _, err := tx.Exec(ctx, "UPDATE inbox SET replay_us = ?, void = COALESCE(void, ?) WHERE id = ?", mark, void, in.Row)
	if err != nil {
		return fmt.Errorf("store the restore mark of input %d: %w", in.Row, err)
	}
	return nil
}

// Delayed returns what is left of a mark after a delay. A time in the past is no delay.
func Delayed(mark, delayUS int64) int64 { return max(mark-max(delayUS, 0), 0) }

// Merge returns the mark of a command that has one from this node, and one from its sender's attributes.
func Merge(own, sent int64) int64 { return max(own, sent) }
