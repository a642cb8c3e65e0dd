package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Activity says whether a run has work left.
type Activity struct {
	Agent, Status string
	LastError     string // error of the current step, or the reason of a pause
	Quiet         bool   // no step is due, deferred, in flight or waiting for a retry
	Calls         int64  // unfinished calls, except those of undone steps

	// Pending and OldestDueUS are as in RunInfo, but are 0 unless the run is paused.
	Pending, OldestDueUS int64
}

// continuesSQL is true if the last step of run r has requested one without input.
const continuesSQL = `EXISTS (
	SELECT 1 FROM branch lb JOIN checkpoint hc ON hc.id = lb.head_id WHERE lb.id = r.live AND hc.next = 'continue')`

// ReadActivity reads a run's activity from one snapshot. It returns ErrNotFound if there is no such run.
func ReadActivity(ctx context.Context, store *sqlite.Store, tenant, run string) (a Activity, err error) {
	err = store.Get(ctx, `SELECT
			r.agent,
			r.status,
			COALESCE(r.last_error, ''),
			r.status = 'idle'
				OR r.status = 'waiting'
					AND r.last_error IS NULL
					AND NOT `+continuesSQL+`
					AND NOT EXISTS (
						SELECT 1
						FROM inbox i
						WHERE i.run = r.id AND `+inbox.PendingSQL+` AND i.due_us <= ?3
					),
			(SELECT count(*) FROM call WHERE run = r.id AND finished = 0 AND undone = 0)
		FROM run r
		WHERE r.id = (`+runID+`)`,
		[]any{tenant, run, store.SteadyUS()}, &a.Agent, &a.Status, &a.LastError, &a.Quiet, &a.Calls)
	if errors.Is(err, sql.ErrNoRows) {
		return Activity{}, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, tenant, run)
	}
	if err != nil {
		return Activity{}, fmt.Errorf("read activity of run %s: %w", run, err)
	}

	if a.Status == "paused" {
		a.Pending, a.OldestDueUS, err = ReadQueue(ctx, store, tenant, run)
	}
	return a, err
}

// IsHosted reports whether the node's most recent process hosts an agent.
func IsHosted(ctx context.Context, store *sqlite.Store, agent string) (hosted bool, err error) {
	err = store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM agent WHERE name = ? AND hosted)", []any{agent}, &hosted)
	if err != nil {
		return false, fmt.Errorf("look up agent %s: %w", agent, err)
	}
	return hosted, nil
}
