package admin

import (
	"context"
	"encoding/json"
	"fmt"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Stopped is the result of Pause, Cancel and ForceCancel.
type Stopped struct {
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	Was    string `json:"was"` // the previous status
	Status string `json:"status"`
	Step   int64  `json:"step"`  // the last committed step
	Input  int64  `json:"input"` // number of the input with the pending cancellation; 0: none

	// Held is set if the run stays paused until Resume, apart from the step for a cancellation.
	Held bool `json:"held"`

	Pending        int64 `json:"pending"`         // inputs that are still queued, except call results
	WaitingCalls   int64 `json:"waiting_calls"`   // calls that have not started, and are held
	StartedCalls   int64 `json:"started_calls"`   // calls that are running, and finish normally
	UncertainCalls int64 `json:"uncertain_calls"` // calls that may have been performed, and need a decision

	// OldestDueUS is the wall-clock time at which the first of the Pending inputs became due, or 0 if none is due.
	OldestDueUS int64 `json:"-"`

	// CancelledCalls is set only by ForceCancel.
	CancelledCalls int64 `json:"cancelled_calls"`
	// CancelledTimers is set only by ForceCancel.
	CancelledTimers int64 `json:"cancelled_timers"`

	// Unsent is set only by ForceCancel, and only if the run has pending messages.
	Unsent *Unsent `json:"unsent,omitempty"`

	// Warning is set if the run is that of a device. It says whether the device has been commanded to rest.
	Warning string `json:"warning,omitempty"`
}

// MarshalJSON adds OldestDueUS as oldest_due_at, which is a timestamp or null.
func (s Stopped) MarshalJSON() ([]byte, error) {
	type fields Stopped // without this method
	out := struct {
		fields
		OldestDueAt any `json:"oldest_due_at"`
	}{fields: fields(s)}

	if s.OldestDueUS != 0 {
		out.OldestDueAt = string(record.AppendTime(nil, s.OldestDueUS))
	}
	return json.Marshal(out)
}

// Pause stops a run and emits postrider.run.paused. The result of a step in flight is discarded. The run keeps its inputs,
// and its calls that have not started are held, but can expire. Only Resume ends this pause; ResumeAll, Drop and Rewind do
// not. A run that is failing, or is paused for another reason, can be paused too, and keeps its error. Errors: ErrInvalid,
// ErrNotFound, ErrConflict (the run has ended, or Pause has paused it already).
//
// The run of a device of app.devices first takes a step that ends its holds and commands its rest. Pause waits for that
// step for up to 12 seconds if the node is running, and sets Stopped.Warning.
func Pause(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (Stopped, error) {
	return stopRun(ctx, store, tenant, run, reason, func(ctx context.Context, tx *sqlite.Tx, run *stopping, _ *Stopped) error {
		pausedOrPausing := run.status == "paused" || run.stop == inbox.StopPause
		switch {
		case run.stop == inbox.StopForce:
			return run.conflict("is being cancelled by force")
		case run.operatorPause != "" && pausedOrPausing:
			return run.conflict("is already paused by an operator")
		}

		pause := runstate.PauseByOperator
		if run.isDevice {
			pause = runstate.PauseAfterCancellation
			run.awaited = inbox.StopPause
			if err := run.requestRest(ctx, tx, inbox.StopPause, reason); err != nil {
				return err
			}
		}
		if err := pause(ctx, tx, run.id, withReason("paused "+byOperator, reason)); err != nil {
			return err
		}
		return audit(ctx, tx, "pause", run.subject(), reason)
	})
}

// stopping is the run to which stopRun applies an action.
type stopping struct {
	*liveRun
	isDevice bool
	// The action sets awaited to the kind of the inbox.Stop that stopRun must wait for.
	awaited string
}

// stopRun applies an action to a run that has not ended, and reports what the run has left afterwards.
func stopRun(
	ctx context.Context, store *sqlite.Store, tenant, name, reason string,
	action func(context.Context, *sqlite.Tx, *stopping, *Stopped) error,
) (Stopped, error) {
	if err := validate.Reason(reason); err != nil {
		return Stopped{}, err
	}

	devices, err := readDevices(ctx, store)
	if err != nil {
		return Stopped{}, err
	}

	var target stopping
	out, err := idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (Stopped, error) {
		run, err := readLiveRun(ctx, tx, tenant, name)
		if err != nil {
			return Stopped{}, err
		}
		if run.ended() {
			return Stopped{}, run.conflict("has ended as %s", run.status)
		}

		target = stopping{liveRun: run, isDevice: devices.has(run, run.step)}
		out := Stopped{Tenant: tenant, Run: name, Was: run.status}
		if err := action(ctx, tx, &target, &out); err != nil {
			return Stopped{}, err
		}
		if target.awaited != "" {
			out.Warning = warnNotAtRest(name, target.awaited, "")
		}

		err = out.read(ctx, tx, store, tx.SteadyUS)
		return out, err
	})
	if err != nil {
		return out, err
	}
	if target.awaited == "" {
		return out, nil
	}
	return devices.awaitRest(ctx, store, out, target.awaited), nil
}

// getter is a store or a transaction.
type getter interface {
	Get(ctx context.Context, query string, args []any, dest ...any) error
}

// read fills in the fields that describe the run after the action.
func (s *Stopped) read(ctx context.Context, from getter, store *sqlite.Store, steadyUS int64) error {
	const unfinished = "(SELECT count(*) FROM call WHERE run = r.id AND finished = 0 AND status IN "
	const queued = "FROM inbox i WHERE i.run = r.id AND " + inbox.PendingSQL + " AND NOT " + inbox.ResultSQL +
		" AND i.id IS NOT r.cancel_input"
	err := from.Get(ctx, `
		SELECT
			r.status,
			b.head_step,
			COALESCE(r.cancel_input, 0),
			r.hold IS NOT NULL,
			(SELECT count(*) `+queued+`),
			COALESCE((SELECT min(`+inbox.WaitingSinceSQL+`) `+queued+` AND i.due_us <= ?2), 0),
			`+unfinished+`('pending', 'awaiting_approval')),
			`+unfinished+`('started')),
			`+unfinished+`('uncertain'))
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.tenant = ?1 AND r.name = ?3`,
		[]any{s.Tenant, steadyUS, s.Run},
		&s.Status, &s.Step, &s.Input, &s.Held, &s.Pending, &s.OldestDueUS,
		&s.WaitingCalls, &s.StartedCalls, &s.UncertainCalls)
	if err != nil {
		return fmt.Errorf("read run %s: %w", s.Run, err)
	}

	if s.OldestDueUS != 0 {
		s.OldestDueUS = store.Wall(s.OldestDueUS)
	}
	return nil
}
