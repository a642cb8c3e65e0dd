package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/errcode"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// This file has what a program does to a workflow's run only once that run has a start. Any input creates a run, so the
// row alone does not show that.

// AfterStart returns in as an input that is refused with ErrNotFound unless its run is known; see CheckKnown.
func AfterStart(in Input) Input {
	in.needsStart = true
	return in
}

// CheckKnown returns ErrNotFound unless a workflow's run has a pending start, has taken its start, or has ended. It
// returns ErrConflict if the run belongs to another agent.
func CheckKnown(ctx context.Context, from sqlite.Querier, tenant, agent, run string) error {
	_, err := findKnown(ctx, from, Arrival{Tenant: tenant, Agent: agent, Run: run})
	return err
}

// knownRun is a run that CheckKnown accepts. Its id may be 0 while the start is unassigned.
type knownRun struct {
	id, head          int64
	status, errorCode string
	cancellable       bool
	awaitsStart       bool // its start is pending
	cancelling        bool // a cancellation is pending, and no rewind of another run can remove it
}

// knownRunSQL selects one row for run ?2 of agent ?3 in tenant ?1, even if there is no such run.
const knownRunSQL = `SELECT
		COALESCE(r.id, 0), COALESCE(b.head_id, 0), COALESCE(r.status, ''), COALESCE(r.last_error_code, ''),
		r.cancellable IS 1,
		` + CancellingSQL + ` AND (SELECT created_branch FROM inbox WHERE id = r.cancel_input) IS NULL,
		COALESCE(r.agent, ?3), COALESCE(b.head_step, 0)
	FROM meta m
	LEFT JOIN run r ON r.tenant = ?1 AND r.name = ?2
	LEFT JOIN branch b ON b.id = r.live
	WHERE m.id = 1`

// pendingStartSQL finds a start that run ?4, with the name ?2, will get on this node.
const pendingStartSQL = `SELECT 1 FROM inbox i INDEXED BY inbox_pending
	WHERE i.run = ?4 AND i.type = '` + journal.Start + `' AND ` + PendingSQL + `
	UNION ALL
	SELECT 1 FROM inbox i INDEXED BY inbox_stray
	WHERE i.run IS NULL AND i.tenant = ?1 AND i.run_name = ?2 AND i.agent = ?3 AND i.type = '` + journal.Start + `'
		AND ` + PendingSQL + `
		AND (i.node IS NULL OR i.node = (SELECT node FROM meta WHERE id = 1))
		AND (SELECT hosted FROM agent WHERE name = ?3)
	LIMIT 1`

func findKnown(ctx context.Context, from sqlite.Querier, a Arrival) (r knownRun, err error) {
	var owner string
	var steps int64
	err = sqlite.GetRow(ctx, from, knownRunSQL, []any{a.Tenant, a.Run, a.Agent},
		&r.id, &r.head, &r.status, &r.errorCode, &r.cancellable, &r.cancelling, &owner, &steps)
	if err != nil {
		return r, fmt.Errorf("look up run %s: %w", a.Run, err)
	}
	if owner != a.Agent {
		return r, fmt.Errorf("%w: it belongs to agent %s", validate.ErrConflict, owner)
	}
	if runstate.Ended(r.status) || r.cancelling {
		return r, nil
	}

	if steps > 0 {
		state, _, err := history.ReadState(ctx, from, r.head)
		if history.IsUnreadable(err) { // the run's own step reports that
			return r, nil
		}
		if err != nil {
			return r, fmt.Errorf("read the state of run %s: %w", a.Run, err)
		}
		if journal.HasStarted(state) {
			return r, nil
		}
	}

	err = sqlite.GetRow(ctx, from, pendingStartSQL, []any{a.Tenant, a.Run, a.Agent, r.id}, new(int))
	if errors.Is(err, sql.ErrNoRows) {
		return r, fmt.Errorf("%w: it was never started on this node, or has expired or been removed", validate.ErrNotFound)
	}
	if err != nil {
		return r, fmt.Errorf("look up the start of run %s: %w", a.Run, err)
	}

	r.awaitsStart = true
	return r, nil
}

// CancelKnown is CancelRun for the run that cause names, with the errors of CheckKnown. It changes nothing if the run was
// cancelled before, and returns ErrConflict if it has ended otherwise. isWorkflow says that the agent is a hosted
// workflow, which handles a cancellation from its first step on.
func CancelKnown(ctx context.Context, tx *sqlite.Tx, cause Arrival, reason string, isWorkflow bool) error {
	r, err := findKnown(ctx, tx, cause)
	if err != nil {
		return err
	}

	isRepeat, err := r.wasCancelled(ctx, tx)
	if err != nil {
		return err
	}
	if isRepeat {
		return nil
	}

	run, err := OpenRun(ctx, tx, cause) // it refuses an ended run, and creates one whose start is unassigned
	if err != nil {
		return err
	}
	if !r.cancellable && !isWorkflow {
		return fmt.Errorf("%w: the node hosts no workflow %s", validate.ErrConflict, cause.Agent)
	}

	if r.awaitsStart { // nothing will take them, and they would keep the run from expiring
		if err := DropQueue(ctx, tx, run, "the run was cancelled before it started"); err != nil {
			return err
		}
	}
	return CancelRun(ctx, tx, run, cause, reason)
}

// wasCancelled reports whether a cancellation is stopping the run, or has stopped it. A run that is done has not been stopped.
func (r *knownRun) wasCancelled(ctx context.Context, tx *sqlite.Tx) (bool, error) {
	if r.cancelling || r.errorCode == errcode.Cancelled {
		return true, nil
	}
	if r.id == 0 || r.status == runstate.Done {
		return false, nil
	}

	j, err := readJournal(ctx, tx, r.id)
	if err != nil {
		return false, err
	}
	return j != nil && (j.Has(journal.Cancel) || j.Outcome.Cause == "cancelled"), nil
}
