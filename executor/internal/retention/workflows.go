package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// A workflow that waits for an input or an answer is idle, but still owes its remaining work or its compensation. Only its
// state tells it from other runs. A checkpoint never changes, so each search for expired runs passes its findings on to the
// next, and a process reads each such state once.

// waitingWorkflows has the checkpoints at which idle runs are unfinished workflows.
type waitingWorkflows struct{ previous, current map[int64]bool }

// startSearch forgets the checkpoints that the last search has not met.
func (w *waitingWorkflows) startSearch() {
	w.previous = w.current
	w.current = map[int64]bool{}
}

// exclude returns the runs that are not unfinished workflows. If one of them takes a step or is rewound afterwards, it is
// no longer expirable.
func (w *waitingWorkflows) exclude(ctx context.Context, store *sqlite.Store, runs []int64) (others []int64, _ error) {
	for _, run := range runs {
		waiting, err := w.has(ctx, store, run)
		if err != nil {
			return nil, fmt.Errorf("check whether run %d is a workflow: %w", run, err)
		}
		if !waiting {
			others = append(others, run)
		}
	}
	return others, nil
}

func (w *waitingWorkflows) has(ctx context.Context, store *sqlite.Store, run int64) (bool, error) {
	var head int64
	var cancellable bool
	err := store.Get(ctx, `SELECT b.head_id, r.cancellable IS 1
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.status NOT IN ('done', 'failed')`,
		[]any{run}, &head, &cancellable)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	if !w.previous[head] {
		state, _, err := history.ReadState(ctx, store, head)
		if history.IsUnreadable(err) {
			return cancellable, nil // as every workflow is
		}
		if err != nil {
			return false, err
		}
		if summary, _ := journal.Summarize(state); !journal.Is(state) || summary.Ended() {
			return false, nil
		}
	}

	w.current[head] = true
	return true, nil
}
