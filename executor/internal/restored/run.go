package restored

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/agent"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// fork describes the last restore or copy that a run was part of. The zero value means that the run is newer.
type fork struct {
	atUS int64 // recorded time
	step int64 // the backup had at least the steps up to this one
	// mark is the mark for a decision about the run: the time between its last change and the restore.
	mark int64
}

// readFork finds the branch that the restore has opened. The reason alone could be that of a rewind.
func readFork(ctx context.Context, from getter, run int64) (r fork, err error) {
	err = from.Get(ctx, `SELECT b.opened_us, b.fork_step, max(1, b.opened_us - COALESCE(c.committed_us, p.opened_us))
		FROM branch b
		JOIN branch p ON p.id = b.parent
		LEFT JOIN checkpoint c ON c.id = p.head_id
		WHERE b.run = ? AND b.reason IN ('restore', 'copy') AND (SELECT restored_us <> 0 FROM meta WHERE id = 1)
		ORDER BY b.gen DESC LIMIT 1`,
		[]any{run}, &r.atUS, &r.step, &r.mark)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return fork{}, fmt.Errorf("read whether run %d was restored: %w", run, err)
	}
	return r, nil
}

var stepInputQuery = `SELECT id, due_us, COALESCE(replay_us, 0)
	FROM inbox
	WHERE id = (SELECT c.input FROM ` + chain.Steps.At("?1", "?2") + `)`

// workflowMark returns 0 unless the lost history may have executed the same journal: it began before the restore, or with
// a marked input. So the inputs after a restart of the workflow count as new. start is zero if an abort has dropped
// it, or the run is no workflow.
func (r Restore) workflowMark(
	ctx context.Context, from getter, run, branch int64, start journal.Entry,
) (mark int64, f fork, err error) {
	f, err = readFork(ctx, from, run)
	if err != nil {
		return f.mark, f, err
	}
	if start.Step <= f.step || start.Now.UnixMicro() < f.atUS { // the journal began before the restore
		return f.mark, f, nil
	}

	var row, dueUS, stored int64
	err = from.Get(ctx, stepInputQuery, []any{branch, start.Step}, &row, &dueUS, &stored)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, f, nil
	}
	if err != nil {
		return 0, f, fmt.Errorf("read the input that has started run %d: %w", run, err)
	}
	return r.InputMark(row, dueUS, stored), f, nil
}

// MarkRewind replaces the mark of a run that has just been rewound, and returns it for an injected input. There is none
// if the run or the target step is too new for the lost history to have had the same rewind.
func MarkRewind(ctx context.Context, tx *sqlite.Tx, run int64) (mark int64, err error) {
	r, err := readFork(ctx, tx, run)
	if err != nil {
		return 0, err
	}

	err = tx.Get(ctx, `SELECT iif(c.committed_us > ?, 0, ?)
		FROM run r
		JOIN branch b ON b.id = r.live
		LEFT JOIN checkpoint c ON c.id = b.head_id
		WHERE r.id = ?`,
		[]any{r.atUS + redoPeriod.Microseconds(), r.mark, run}, &mark)
	if err != nil {
		return 0, fmt.Errorf("read the head of run %d: %w", run, err)
	}
	return mark, markRun(ctx, tx, run, mark)
}

// AbortMark returns the mark for the answers that the node gives when an operator ends or removes a run by force. The lost
// history may have had that run if it is in the backup, or has consumed a marked input.
func AbortMark(ctx context.Context, tx *sqlite.Tx, run int64) (int64, error) {
	f, err := readFork(ctx, tx, run)
	if err != nil {
		return 0, err
	}
	if tx.NowUS < f.atUS+redoPeriod.Microseconds() {
		return f.mark, nil
	}

	r, err := Last(ctx, tx)
	if err != nil {
		return 0, err
	}
	if r == (Restore{}) || tx.SteadyUS >= r.steadyUS+redoPeriod.Microseconds() {
		return 0, nil
	}

	return r.consumedMark(ctx, tx, run)
}

var markedInputsQuery = `SELECT i.id, i.due_us, COALESCE(i.replay_us, 0)
	FROM ` + chain.Steps.Range("?1", "0", "(SELECT b.head_step FROM branch b WHERE b.id = ?1)") + `
	CROSS JOIN inbox i ON i.id = c.input
	WHERE i.id <= ?2 OR i.replay_us IS NOT NULL`

// consumedMark returns the longest mark of the inputs that a run has consumed, on any branch. It reads all steps that
// retention has left, so it is only for a run that is newer than the restore.
func (r Restore) consumedMark(ctx context.Context, tx *sqlite.Tx, run int64) (mark int64, err error) {
	branches, err := sqlite.RowIDs(ctx, tx, "list the branches of a run", "SELECT id FROM branch WHERE run = ?", run)
	if err != nil {
		return 0, err
	}

	type input struct{ row, dueUS, stored int64 }
	for _, branch := range branches {
		inputs, err := sqlite.All(ctx, tx, "list the marked inputs of a run", markedInputsQuery, []any{branch, r.lastInput},
			func(in *input) []any { return []any{&in.row, &in.dueUS, &in.stored} })
		if err != nil {
			return 0, err
		}

		for _, in := range inputs {
			mark = max(mark, r.InputMark(in.row, in.dueUS, in.stored))
		}
	}
	return mark, nil
}

// AfterStep keeps a step's mark for the step without input that follows it, and otherwise removes the run's mark. stored
// is the run's mark before the step, and the result is its mark afterwards.
func AfterStep(ctx context.Context, tx *sqlite.Tx, run, stored, mark int64, next agent.Next) (int64, error) {
	if next != agent.Continue {
		mark = 0
	}
	if mark == 0 && stored == 0 {
		return 0, nil
	}
	return mark, markRun(ctx, tx, run, mark)
}

// DuringFunctions returns the mark for AfterStep if a workflow has taken the step while its functions were in flight. A new
// input does not make their results new. For an attended workflow, Decide finds that out from the journal.
func DuringFunctions(stored, mark int64, unattended bool) int64 {
	if unattended && mark == 0 {
		return stored
	}
	return mark
}

// markRun sets the mark for a run's next step without input. 0 removes it.
func markRun(ctx context.Context, tx *sqlite.Tx, run, mark int64) error {
	if _, _, err := tx.Exec(ctx, "UPDATE run SET replay_us = ? WHERE id = ?", sqlite.NullIfZero(mark), run); err != nil {
		return fmt.Errorf("store the restore mark of run %d: %w", run, err)
	}
	return nil
}
