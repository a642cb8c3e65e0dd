package executor

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/internal/calls"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/restored"
	"postrider/internal/device"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// withdrawDeclaredCommands covers the devices that the backup declares. It is part of the restore, because a relay of its
// own, or a node that has the tool but not the declaration, may start first.
func withdrawDeclaredCommands(ctx context.Context, tx *sqlite.Tx) error {
	agents, err := setup.HostedDeviceAgents(ctx, tx)
	if err != nil {
		return err
	}

	for _, name := range agents {
		runs, err := restored.DeviceRuns(ctx, tx, name)
		if err != nil {
			return err
		}
		for _, run := range runs {
			if err := withdrawCommands(ctx, tx, run.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// withdrawCommands keeps the unsent messages and unfinished calls of a device's run from reaching the device. The run
// repeats its command until it is confirmed, so one for the rest is not lost.
func withdrawCommands(ctx context.Context, tx *sqlite.Tx, run int64) error {
	if _, err := calls.CancelAll(ctx, tx, run, false); err != nil {
		return err
	}
	return outbox.ExpireMessages(ctx, tx, run)
}

// endRestoredHolds makes each device that is still in the state of a backup end its holds in its next step. It must precede
// the relay, the call runner and the first step. The restore cannot do it, because the backup may be older than the
// declaration.
func (e *Executor) endRestoredHolds(ctx context.Context, tx *sqlite.Tx) error {
	last, err := restored.Last(ctx, tx)
	if err != nil {
		return err
	}
	if last == (restored.Restore{}) {
		return nil
	}

	for name, devices := range e.Devices() {
		if !devices.Hosted {
			continue
		}

		runs, err := restored.DeviceRuns(ctx, tx, name)
		if err != nil {
			return err
		}
		for _, run := range runs {
			if err := endRestoredHoldsOf(ctx, tx, name, run); err != nil {
				return fmt.Errorf("end the restored holds of %s: %w", run.Name, err)
			}
		}
	}
	return nil
}

func endRestoredHoldsOf(ctx context.Context, tx *sqlite.Tx, agent string, run restored.DeviceRun) error {
	if err := withdrawCommands(ctx, tx, run.ID); err != nil {
		return err
	}

	pending, err := inbox.PendingControl(ctx, tx, run.ID)
	if err != nil {
		return err
	}
	holds, err := inbox.DeviceHolds(ctx, tx, run.ID)
	if err != nil && !errors.Is(err, inbox.ErrDeviceState) { // the run's step reports that
		return err
	}
	hasNoHolds := err == nil && len(holds) == 0
	if pending.Restored || hasNoHolds {
		return nil
	}

	to := inbox.Arrival{Tenant: run.Tenant, Run: run.Name, Agent: agent}
	return inbox.ControlDevice(ctx, tx, run.ID, to, device.Control{Reason: "restored", Restored: true, KeepHolds: true})
}

// passOnVoid marks the commands of a step whose holds are void. A device passes nothing on, and its notice of such a hold
// is new.
func (e *Executor) passOnVoid(c *claim, plan *stepPlan) {
	if c.cause.restoreMark == 0 { // every void step has a mark
		return
	}

	fromDevice := e.devicesOf(c.agent) != nil
	for i := range plan.local {
		switch a := &plan.local[i]; {
		case fromDevice && device.ReportsRestore(a.Type, a.Data):
			a.RestoreMark = 0
		case !fromDevice && a.Source != "timer":
			a.Origin.Void = c.cause.void.OfCommand(e.devicesOf(a.Agent) != nil)
		}
	}
}

// commandsDeviceSafely reports whether c's step is that of a device, and cannot command a hold of the backup. An app that
// runs the rules itself keeps those holds until a cancellation.
func (e *Executor) commandsDeviceSafely(c *claim) bool {
	devices := e.devicesOf(c.agent)
	return devices != nil && (devices.Hosted || c.cancelled)
}
