package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// A restored or copied database has lost part of its history, and does not know which calls that part performed. An
// input is replayed if the lost history may have consumed it too:
//
//   - it was stored before the restore (see Restore.InputMark);
//   - it is a command of another node or a tick of a schedule, and its time is before the restore;
//   - a step with a replayed input caused it: a command, a timer or a call's result. A command for another node carries
//     the mark in its attributes;
//   - it follows from a decision about a run of the backup, which the lost history may have had too. See RestoredRun.
//
// The calls of such a step are uncertain from the start. The mark is a duration: the longest time for which the lost
// history can have continued after the input. A timer's delay is subtracted from it, so a periodic timer does not carry
// it forever.

// Restore describes the last restore or copy of the database. The zero value means that there was none.
type Restore struct {
	steadyUS  int64
	lastInput int64 // highest inbox.id at that time
}

// NoteRestore records that the database was restored or copied now. It also marks the runs that may take a step without
// input.
func NoteRestore(ctx context.Context, tx *sqlite.Tx) error {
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
	return nil
}

// MarkReplay sets the mark for a run's next step without input. 0 removes it.
func MarkReplay(ctx context.Context, tx *sqlite.Tx, run, mark int64) error {
	if _, _, err := tx.Exec(ctx, "UPDATE run SET replay_us = ? WHERE id = ?", sqlite.NullIfZero(mark), run); err != nil {
		return fmt.Errorf("mark run %d as replayed: %w", run, err)
	}
	return nil
}

// LastRestore reads what NoteRestore has recorded. It does not change while a node runs.
func LastRestore(ctx context.Context, from getter) (r Restore, err error) {
	err = from.Get(ctx, "SELECT restored_us, restored_input FROM meta WHERE id = 1", nil, &r.steadyUS, &r.lastInput)
	if err != nil {
		return Restore{}, fmt.Errorf("read the last restore: %w", err)
	}
	return r, nil
}

// InputMark returns the mark of an input from its columns id, due_us and replay_us. 0 means that it is not replayed.
func (r Restore) InputMark(row, dueUS, stored int64) int64 {
	if row > r.lastInput {
		return stored
	}
	return max(stored, r.steadyUS-dueUS, 1)
}

// redoPeriod is how long after a restore operators are assumed to repeat their lost work, where nothing else ends that
// assumption.
const redoPeriod = 24 * time.Hour

// IsRecent reports whether a steady time is within that period.
func (r Restore) IsRecent(steadyUS int64) bool {
	return steadyUS < r.steadyUS+redoPeriod.Microseconds()
}

// RestoredRun describes the last restore or copy that a run was part of. The zero value means that the run is newer.
type RestoredRun struct {
	AtUS   int64 // recorded time
	Step   int64 // the backup had at least the steps up to this one
	MarkUS int64 // for a decision about the run: the time between its last change and the restore
}

// getter is a Store or a Tx.
type getter interface {
	Get(ctx context.Context, query string, args []any, dest ...any) error
}

// ReadRestoredRun finds the branch that the restore has opened. The reason alone could be that of a rewind.
func ReadRestoredRun(ctx context.Context, from getter, run int64) (r RestoredRun, err error) {
	err = from.Get(ctx, `SELECT b.opened_us, b.fork_step, max(1, b.opened_us - COALESCE(c.committed_us, p.opened_us))
		FROM branch b
		JOIN branch p ON p.id = b.parent
		LEFT JOIN checkpoint c ON c.id = p.head_id
		WHERE b.run = ? AND b.reason IN ('restore', 'copy') AND (SELECT restored_us <> 0 FROM meta WHERE id = 1)
		ORDER BY b.gen DESC LIMIT 1`,
		[]any{run}, &r.AtUS, &r.Step, &r.MarkUS)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return RestoredRun{}, fmt.Errorf("read whether run %d was restored: %w", run, err)
	}
	return r, nil
}

var stepInputQuery = `SELECT id, due_us, COALESCE(replay_us, 0)
	FROM inbox
	WHERE id = (SELECT c.input FROM ` + chain.Steps.At("?1", "?2") + `)`

// WorkflowMark returns 0 unless the lost history may have executed the same journal: it began before the restore, or with
// a replayed input. So the inputs after a restart of the workflow count as new. start is zero if an abort has dropped
// it, or the run is no workflow.
func (r Restore) WorkflowMark(
	ctx context.Context, from getter, run, branch int64, start journal.Entry,
) (mark int64, restored RestoredRun, err error) {
	restored, err = ReadRestoredRun(ctx, from, run)
	if err != nil || start.Step <= restored.Step || start.Now.UnixMicro() < restored.AtUS {
		return restored.MarkUS, restored, err
	}

	var row, dueUS, stored int64
	err = from.Get(ctx, stepInputQuery, []any{branch, start.Step}, &row, &dueUS, &stored)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, restored, nil
	}
	if err != nil {
		return 0, restored, fmt.Errorf("read the input that has started run %d: %w", run, err)
	}
	return r.InputMark(row, dueUS, stored), restored, nil
}

// MarkRewind replaces the mark of a run that has just been rewound, and returns it for an injected input. There is none
// if the run or the target step is too new for the lost history to have had the same rewind.
func MarkRewind(ctx context.Context, tx *sqlite.Tx, run int64) (mark int64, err error) {
	r, err := ReadRestoredRun(ctx, tx, run)
	if err != nil {
		return 0, err
	}

	err = tx.Get(ctx, `SELECT iif(c.committed_us > ?, 0, ?)
		FROM run r
		JOIN branch b ON b.id = r.live
		LEFT JOIN checkpoint c ON c.id = b.head_id
		WHERE r.id = ?`,
		[]any{r.AtUS + redoPeriod.Microseconds(), r.MarkUS, run}, &mark)
	if err != nil {
		return 0, fmt.Errorf("read the head of run %d: %w", run, err)
	}
	return mark, MarkReplay(ctx, tx, run, mark)
}

// markReplayed stores the mark of a new input, if it has one.
func markReplayed(ctx context.Context, tx *sqlite.Tx, row int64, a *Arrival) error {
	left := a.RestoreMark - (a.due(tx) - tx.SteadyUS)
	if a.OriginUS != 0 {
		r, err := LastRestore(ctx, tx)
		if err != nil {
			return err
		}
		if r.steadyUS != 0 {
			left = max(left, r.steadyUS+tx.WallUS-tx.SteadyUS-a.OriginUS)
		}
	}
	if left <= 0 {
		return nil
	}

	if _, _, err := tx.Exec(ctx, "UPDATE inbox SET replay_us = ? WHERE id = ?", left, row); err != nil {
		return fmt.Errorf("mark input %s as replayed: %w", a.ID, err)
	}
	return nil
}

// EndReplay removes the mark from the pending timers that a run's steps have set since the restore.
func EndReplay(ctx context.Context, tx *sqlite.Tx, run int64) error {
	_, _, err := tx.Exec(ctx, `UPDATE inbox AS i SET replay_us = NULL
		WHERE run = ? AND source = 'timer' AND replay_us IS NOT NULL AND `+PendingSQL,
		run)
	if err != nil {
		return fmt.Errorf("end the replay of run %d: %w", run, err)
	}
	return nil
}
