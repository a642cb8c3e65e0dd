package query

import (
	"context"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/internal/sqlite"
)

// Load counts the waiting work of all tenants. No input or run is counted twice.
type Load struct {
	Due    int64 // pending inputs that are due, including those of steps in flight
	Timers int64 // pending inputs that are not due yet

	Ready    int64 // runs that wait for a worker, including those whose timer or retry is due
	Running  int64 // runs with a step in flight
	Retrying int64 // runs that wait for the time at which a failed step is retried
	Unhosted int64 // runs that have work for an agent that is not hosted here
}

// loadSQL reads only partial indexes of waiting work. ?1 is steady time.
const loadSQL = `SELECT inputs.due, inputs.total - inputs.due, scheduled.due + claimed.total - claimed.in_flight, claimed.in_flight, scheduled.retrying,
	(SELECT count(*) FROM main.run INDEXED BY run_unhosted WHERE status = 'unhosted')
	FROM (SELECT count(*) AS total, count(*) FILTER (WHERE i.due_us <= ?1) AS due FROM main.inbox i INDEXED BY inbox_pending WHERE ` + inbox.PendingSQL + `) inputs,
	(SELECT count(*) FILTER (WHERE status = 'ready' OR wake_us <= ?1) AS due,
		count(*) FILTER (WHERE status = 'waiting' AND wake_us > ?1 AND last_error IS NOT NULL) AS retrying
		FROM main.run INDEXED BY run_wake WHERE status IN ('ready', 'waiting')) scheduled,
	(SELECT count(*) AS total, count(claim_alone) AS in_flight FROM main.run INDEXED BY run_running WHERE status = 'running') claimed`

// ReadLoad counts the waiting work in one snapshot. Its cost grows with that work, and not with the history.
func ReadLoad(ctx context.Context, store *sqlite.Store) (l Load, err error) {
	if err := store.Get(ctx, loadSQL, []any{store.SteadyUS()}, &l.Due, &l.Timers, &l.Ready, &l.Running, &l.Retrying, &l.Unhosted); err != nil {
		return Load{}, fmt.Errorf("count waiting work: %w", err)
	}
	return l, nil
}
