package restored

import (
	"context"
	"database/sql"
	"errors"

	"postrider/executor/internal/history"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// RemovableCallSQL is false while finished call c must stay for repeatsUncertain, because its repeat could be marked too.
// Its one parameter is the steady time.
const RemovableCallSQL = "(c.outcome <> 'uncertain' OR c.next_us + c.replay_us <= ?)"

// maxKeptSteps limits the steps that PruneLimit keeps, because a workflow may never end.
const maxKeptSteps = 1000

// PruneLimit lowers limit, the oldest step that a run keeps, to the start of an unfinished, restored workflow. Its first
// input and its finished calls decide which of its next calls are uncertain. Without them, it could repeat an action or
// omit an undo. TestPruningDoesNotStopTheUndoOfARestoredWorkflow.
func PruneLimit(ctx context.Context, store *sqlite.Store, run, branch, limit int64) (int64, error) {
	restore, err := Last(ctx, store)
	if err != nil {
		return limit, err
	}
	if restore == (Restore{}) {
		return limit, nil
	}

	var head, step int64
	err = store.Get(ctx, `SELECT b.head_id, b.head_step
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.status NOT IN ('done', 'failed')`,
		[]any{run}, &head, &step)
	if errors.Is(err, sql.ErrNoRows) {
		return limit, nil
	}
	if err != nil {
		return limit, err
	}

	state, _, err := history.ReadState(ctx, store, head)
	if err != nil && !errors.Is(err, history.ErrPruned) { // the run may have been removed meanwhile
		return limit, err
	}
	start, ok := journal.StartOf(state)
	first := start.Step
	if !ok { // an abort drops the start
		j, _ := journal.Parse(state)
		if j.Empty() {
			return limit, nil
		}
		first = j.FirstStep()
	}

	mark, _, err := restore.workflowMark(ctx, store, run, branch, start)
	if mark != 0 {
		limit = min(limit, max(first, step+1-maxKeptSteps))
	}
	return limit, err
}
