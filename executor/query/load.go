package query

import (
	"context"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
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

	WaitingCommands int64 // commands from other nodes that wait for an earlier command
}

// loadSQL reads only partial indexes of waiting work. ?1 is steady time, and ?2 is inbox.NeverDue.
const loadSQL = `SELECT
		inputs.due,
		inputs.total - inputs.due - inputs.waiting,
		inputs.waiting,
		scheduled.due + claimed.total - claimed.in_flight,
		claimed.in_flight,
		scheduled.retrying,
		(SELECT count(*) FROM main.run INDEXED BY run_unhosted WHERE status = 'unhosted')
	FROM
		(
			SELECT
				count(*) AS total,
				count(*) FILTER (WHERE i.due_us <= ?1) AS due,
				count(*) FILTER (WHERE i.due_us = ?2) AS waiting
			FROM main.inbox i INDEXED BY inbox_pending
			WHERE ` + inbox.PendingSQL + `
		) inputs,
		(
			SELECT
				count(*) FILTER (WHERE status = 'ready' OR wake_us <= ?1) AS due,
				count(*) FILTER (WHERE status = 'waiting' AND wake_us > ?1 AND last_error IS NOT NULL) AS retrying
			FROM main.run INDEXED BY run_wake
			WHERE status IN ('ready', 'waiting')
		) scheduled,
		(
			SELECT count(*) AS total, count(claim_alone) AS in_flight
			FROM main.run INDEXED BY run_running
			WHERE status = 'running'
		) claimed`

// ReadLoad counts the waiting work in one snapshot. Its cost grows with that work, and not with the history.
func ReadLoad(ctx context.Context, store *sqlite.Store) (l Load, err error) {
	err = store.Get(ctx, loadSQL, []any{store.SteadyUS(), int64(inbox.NeverDue)},
		&l.Due, &l.Timers, &l.WaitingCommands, &l.Ready, &l.Running, &l.Retrying, &l.Unhosted)
	if err != nil {
		return Load{}, fmt.Errorf("count waiting work: %w", err)
	}
	return l, nil
}

// runCountsSQL reads counters and partial indexes. Its first column is the number of all runs except the reserved ones.
const runCountsSQL = withTenantsSQL + `SELECT
		COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'run'), 0) - removed_runs - (
			SELECT count(*)
			FROM tenants t
			CROSS JOIN main.run r ON r.tenant = t.name AND r.name = '` + record.NodeRun + `'
		),
		done_runs,
		failed_runs,
		scheduled.total - scheduled.ready,
		scheduled.ready + claimed.total - claimed.in_flight,
		claimed.in_flight,
		(SELECT count(*) FROM main.run INDEXED BY run_stopped WHERE status = 'paused'),
		(SELECT count(*) FROM main.run INDEXED BY run_unhosted WHERE status = 'unhosted')
	FROM meta,
		(
			SELECT count(*) AS total, count(*) FILTER (WHERE status = 'ready') AS ready
			FROM main.run INDEXED BY run_wake
			WHERE status IN ('ready', 'waiting')
		) scheduled,
		(
			SELECT count(*) AS total, count(claim_alone) AS in_flight
			FROM main.run INDEXED BY run_running
			WHERE status = 'running'
		) claimed
	WHERE meta.id = 1`

// CountHeld returns, by agent, the number of a tenant's runs that an operator has paused. An empty tenant matches all.
func CountHeld(ctx context.Context, store *sqlite.Store, tenant string) (map[string]int64, error) {
	return sqlite.ByName[int64](ctx, store, "count the runs that an operator has paused", `SELECT agent, count(*)
		FROM run
		WHERE status = 'paused' AND hold IS NOT NULL AND (?1 = '' OR tenant = ?1)
		GROUP BY agent`,
		tenant)
}

// CountRuns returns the number of runs for every status, in one snapshot. A run that waits for an isolated retry counts
// as ready. Idle, done and failed runs add nothing to the cost.
func CountRuns(ctx context.Context, store *sqlite.Store) (map[string]int64, error) {
	var all, done, failed, waiting, ready, running, paused, unhosted int64
	err := store.Get(ctx, runCountsSQL, nil, &all, &done, &failed, &waiting, &ready, &running, &paused, &unhosted)
	if err != nil {
		return nil, fmt.Errorf("count runs: %w", err)
	}

	counts := map[string]int64{
		"done":     done,
		"failed":   failed,
		"waiting":  waiting,
		"ready":    ready,
		"running":  running,
		"paused":   paused,
		"unhosted": unhosted,
	}
	for _, n := range counts {
		all -= n
	}
	counts["idle"] = all
	return counts, nil
}
