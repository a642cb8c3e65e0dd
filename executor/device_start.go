package executor

import (
	"context"
	"encoding/json"
	"errors"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/device"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// deviceRun is the run of a declared device.
type deviceRun struct {
	inbox.Arrival
	id           int64
	stopped      bool
	cancellation []byte
}

// restartDevices makes the runs of the declared devices work before any step. 0.6.0 could stop them, and so can a salvage, or
// an operator while a device is not declared.
func (e *Executor) restartDevices(ctx context.Context, tx *sqlite.Tx) error {
	for name, devices := range e.Devices() {
		runs, err := findStoppedDevices(ctx, tx, name, devices)
		if err != nil {
			return err
		}

		restart := e.replaceStop
		if !devices.Hosted {
			restart = e.withdrawStop
		}
		for _, run := range runs {
			if err := restart(ctx, tx, &run); err != nil {
				return err
			}
		}
	}
	return nil
}

// findStoppedDevices also returns the runs with a pending cancellation, which may be about to stop them.
func findStoppedDevices(ctx context.Context, tx *sqlite.Tx, agent string, devices *setup.Devices) ([]deviceRun, error) {
	names := []string{}
	for _, declared := range devices.Runs {
		names = append(names, record.ResolveRun(declared))
	}
	encoded, _ := json.Marshal(names) // strings always marshal

	return sqlite.All(ctx, tx, "find the stopped runs of devices", `SELECT
			r.id, r.tenant, r.name, r.agent, `+inbox.StoppedSQL+`, (SELECT data FROM inbox WHERE id = r.cancel_input)
		FROM json_each(?)
		CROSS JOIN run r ON r.tenant = ? AND r.name = json_each.value
		WHERE r.agent = ? AND (`+inbox.StoppedSQL+` OR r.cancel_input IS NOT NULL)`,
		[]any{string(encoded), record.DefaultTenant, agent},
		func(r *deviceRun) []any {
			return []any{&r.id, &r.Tenant, &r.Run, &r.Agent, &r.stopped, &r.cancellation}
		})
}

// replaceStop pauses the device instead of its run.
func (e *Executor) replaceStop(ctx context.Context, tx *sqlite.Tx, run *deviceRun) error {
	if !run.stopped && inbox.OldStop(run.cancellation) != "force" {
		return nil
	}

	err := inbox.ReplaceStop(ctx, tx, run.id, run.Arrival)
	if errors.Is(err, inbox.ErrDeviceState) { // the health checks name the run, which needs a rewind
		return nil
	}
	if err != nil {
		return err
	}

	tx.AfterCommit(func() {
		e.log.Warn("the run of a device was paused or had ended; it works again, and the device is paused until runs resume",
			"run", run.Run, "agent", run.Agent)
	})
	return nil
}

// withdrawStop turns a pending stop into a plain cancellation. An SDK of 0.6.0 cannot keep a stopped run's device at rest.
func (e *Executor) withdrawStop(ctx context.Context, tx *sqlite.Tx, run *deviceRun) error {
	const reason = "a device on an SDK of 0.6.0 cannot be paused or cancelled by force"
	if inbox.OldStop(run.cancellation) == "" {
		return nil
	}

	if run.stopped {
		if _, err := runstate.Resume(ctx, tx, run.id, reason); err != nil {
			return err
		}
	}
	if err := inbox.DropHolds(ctx, tx, run.id, run.Arrival); err != nil {
		return err
	}

	tx.AfterCommit(func() {
		e.log.Warn(reason+"; its holds end, and its run continues", "run", run.Run, "agent", run.Agent)
	})
	return inbox.ControlDevice(ctx, tx, run.id, run.Arrival, device.Control{Reason: reason, Pause: new(false)})
}
