package executor

import (
	"context"

	"postrider/executor/internal/calls"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// This file has a program's requests for the runs of its own workflows, in the default tenant. A run is known once its
// start is stored. The errors are ErrNotFound for any other, and ErrConflict for the run of another agent.

// AfterStart returns in as an input that only a known run takes. The write that stores the input checks that.
func AfterStart(in Input) Input { return inbox.AfterStart(in) }

// CheckKnown returns an error unless a workflow's run is known.
func (e *Executor) CheckKnown(ctx context.Context, workflow, run string) error {
	return e.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		return inbox.CheckKnown(ctx, tx, record.DefaultTenant, workflow, run)
	})
}

// Cancel is admin.Cancel for a known run, even before its first step. A repeat changes nothing. Like an operator's, it is
// accepted whatever the Limits. It writes no audit entry, because those are never deleted.
func (e *Executor) Cancel(ctx context.Context, workflow, run, reason string) error {
	if err := validate.Reason(reason); err != nil {
		return err
	}
	if err := e.WriteAndClaim(ctx, e.cancellation(workflow, run, reason, &calls.Call{})); err != nil {
		return err
	}

	e.o.Notify() // a paused run has emitted that it continues
	return nil
}

// Cancel is Executor.Cancel within the transaction. After an error, the transaction cannot commit.
func (t *Tx) Cancel(ctx context.Context, workflow, run, reason string) error {
	if err := validate.Reason(reason); err != nil {
		return t.Fail(err)
	}
	return t.writeInputs(ctx, t.e.cancellation(workflow, run, reason, &t.call))
}

// cancellation returns the unit that cancels a run. by is the call whose tool does that, or the zero value.
func (e *Executor) cancellation(workflow, run, reason string, by *calls.Call) sqlite.Unit {
	cause := inbox.Arrival{
		Tenant:      record.DefaultTenant,
		Run:         run,
		Agent:       workflow,
		ID:          by.ID,
		Correlation: by.Correlation,
		Trace:       by.Trace,
		RestoreMark: by.RestoreMark,
	}
	isWorkflow := e.IsWorkflow(workflow)
	return func(ctx context.Context, tx *sqlite.Tx) error {
		return inbox.CancelKnown(ctx, tx, cause, reason, isWorkflow)
	}
}
