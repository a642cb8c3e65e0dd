package retention

import (
	"context"
	"database/sql"
	"errors"

	"postrider/executor/internal/history"
	"postrider/executor/internal/inbox"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// maxRestoredSteps limits the steps that keepRestoredWorkflow keeps, because a workflow may never end.
const maxRestoredSteps = 1000

// keepRestoredWorkflow lowers p.limit to the start of an unfinished workflow that a lost history may have executed too. Its
// first input and its finished calls decide which of its next calls are uncertain. Without them, it could repeat an
// action or omit an undo. TestPruningDoesNotStopTheUndoOfARestoredWorkflow.
func (p *prunePlan) keepRestoredWorkflow(ctx context.Context, store *sqlite.Store) error {
	restore, err := inbox.LastRestore(ctx, store)
	if err != nil || restore == (inbox.Restore{}) {
		return err
	}

	var head, step int64
	err = store.Get(ctx, `SELECT b.head_id, b.head_step
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.status NOT IN ('done', 'failed')`,
		[]any{p.run}, &head, &step)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}

	state, _, err := history.ReadState(ctx, store, head)
	if err != nil && !errors.Is(err, history.ErrPruned) { // the run may have been removed meanwhile
		return err
	}
	start, ok := journal.StartOf(state)
	first := start.Step
	if !ok { // an abort drops the start
		j, _ := journal.Parse(state)
		if j.Empty() {
			return nil
		}
		first = j.FirstStep()
	}

	mark, _, err := restore.WorkflowMark(ctx, store, p.run, p.live, start)
	if mark != 0 {
		p.limit = min(p.limit, max(first, step+1-maxRestoredSteps))
	}
	return err
}
