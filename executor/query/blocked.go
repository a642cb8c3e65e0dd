package query

import (
	"context"
	"slices"

	"postrider/executor/internal/callorder"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/errcode"
	"postrider/internal/sqlite"
)

// maxBlocked is the number of runs of each kind that DescribeBlocked names.
const maxBlocked = 5

// blockedTimersSQL describes the runs that have a due timer or tick, and that a failed step has paused or makes wait.
// ?1 is steady time, ?2 limits the waiting runs that are examined for each agent, and ?3 the result.
const blockedTimersSQL = `SELECT format('run %s/%s: a failed step holds up a due timer', r.tenant, r.name)
	FROM (
		SELECT id FROM main.run INDEXED BY run_stopped WHERE status = 'paused'
		UNION ALL
		SELECT w.id
		FROM agent a
		CROSS JOIN main.run w ON w.id IN (
			SELECT id
			FROM main.run INDEXED BY run_wake
			WHERE status IN ('ready', 'waiting') AND agent = a.name
			ORDER BY wake_us LIMIT ?2
		)
		UNION ALL
		SELECT id FROM main.run INDEXED BY run_running WHERE status = 'running'
	) candidate
	CROSS JOIN run r ON r.id = candidate.id
	WHERE (
		` + runstate.PausedByFailureSQL + `
		OR status <> 'paused' AND (attempts > 0 OR last_error IS NOT NULL AND last_error_code IS NOT '` + errcode.Busy + `')
	) AND EXISTS (
		SELECT 1
		FROM main.inbox i INDEXED BY inbox_pending
		WHERE i.run = r.id AND i.due_us <= ?1 AND i.source IN ('timer', 'schedule') AND ` + inbox.PendingSQL + `
	)
	LIMIT ?3`

// blockedCallsSQL describes the calls that hold up another, and are uncertain or have failed and await their retry.
const blockedCallsSQL = `SELECT format('run %s/%s: the %s call %s of %s holds up a later call',
		r.tenant, r.name, iif(b.status = 'uncertain', 'uncertain', 'failing'), b.ulid, b.tool)
	FROM main.call b INDEXED BY call_unfinished
	CROSS JOIN main.run r ON r.id = b.run
	WHERE b.finished = 0 AND (b.status = 'uncertain' OR b.failures > 0 OR b.status = 'pending' AND b.error <> '')
		AND (b.parallel IS NULL OR b.undone)
		AND EXISTS (
			SELECT 1
			FROM main.call c INDEXED BY call_unfinished
			WHERE c.run = b.run AND c.finished = 0 AND c.status IN ('pending', 'awaiting_approval')
				AND ` + callorder.BlocksSQL + `
		)
	LIMIT ?`

// DescribeBlocked names some of the runs in which a failure or an uncertain call holds up a due timer or a later call.
// It also names the workflows whose waiting runs can get no place.
func DescribeBlocked(ctx context.Context, store *sqlite.Store) ([]string, error) {
	timers, err := sqlite.Column[string](ctx, store, "find blocked timers", blockedTimersSQL,
		store.SteadyUS(), maxExaminedRuns, maxBlocked)
	if err != nil {
		return nil, err
	}

	calls, err := sqlite.Column[string](ctx, store, "find blocked calls", blockedCallsSQL, maxBlocked)
	if err != nil {
		return nil, err
	}

	queues, err := describeStuckQueues(ctx, store)
	return slices.Concat(timers, calls, queues), err
}
