package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Only a device's own run ends its holds. So an action that stops that run, or changes its state or its timers, first
// requests an inbox.Stop.

const (
	// stepWait limits the wait for the step of a Stop, which may have to start a process of the app.
	stepWait = 10 * time.Second
	// deliveryWait limits the wait for the delivery of the command that the step of a Stop sends.
	deliveryWait = 2 * time.Second
	restPoll     = 20 * time.Millisecond
)

// devices is what the node's apps have last declared with app.devices.
type devices struct {
	node    setup.Node
	running bool
}

// readDevices precedes an action's transaction, because the report grows with the devices.
func readDevices(ctx context.Context, store *sqlite.Store) (devices, error) {
	stored, err := setup.ReadNode(ctx, store)
	if sqlite.IsDamage(err) { // a damaged report must not block the operator
		return devices{}, nil
	}
	return devices{stored.Report, stored.Running}, err
}

// find returns the agent and the declared name of the device whose run has a name, or "" if there is none.
func (d *devices) find(tenant, run string) (agent, declared string) {
	for _, a := range d.node.Agents {
		if a.Devices == nil || tenant != record.DefaultTenant {
			continue
		}
		for _, declared := range a.Devices.Runs {
			if record.ResolveRun(declared) == run {
				return a.Name, declared
			}
		}
	}
	return "", ""
}

// has reports whether a run may control a device at a step. A device that is no longer declared can still be held, but
// the SDK refuses the first step of its run.
func (d *devices) has(run *liveRun, step int64) bool {
	agent, _ := d.find(run.tenant, run.name)
	return agent == run.agent || step > 0 && d.node.DevicesOf(run.agent) != nil
}

// isAttended reports whether a run can wait for an operator.
func (d *devices) isAttended(run *liveRun) bool {
	return !d.has(run, run.step) && !slices.Contains(d.node.Unattended, run.agent)
}

// connect makes a declared device get its wanted value again, and creates its run if necessary. A start does that anyway.
func (d *devices) connect(ctx context.Context, tx *sqlite.Tx, tenant, run string) error {
	agent, declared := d.find(tenant, run)
	if agent == "" || !d.running {
		return nil
	}
	return inbox.Connect(ctx, tx, tenant, agent, run, declared)
}

// afterRestart follows a resume or a reopening. The reports that a paused run has not consumed may have been dropped. An
// ended run has lost its timers, so the holds in its state would never end.
func (d *devices) afterRestart(ctx context.Context, tx *sqlite.Tx, out *Resumed) error {
	run, err := readLiveRun(ctx, tx, out.Tenant, out.Run)
	if err != nil {
		return err
	}
	if !d.has(run, run.step) {
		return nil
	}

	if runstate.Ended(out.Was) {
		return run.requestRest(ctx, tx, inbox.StopReset, "reopened")
	}
	return d.connect(ctx, tx, run.tenant, run.name)
}

// checkDrop refuses to drop an input without which a device could stay on.
func (d *devices) checkDrop(stored *storedInput) error {
	if d.node.DevicesOf(stored.runAgent) == nil {
		return nil
	}
	if stored.state == query.InputDead || runstate.Ended(stored.runStatus) {
		return nil
	}

	agent, _ := d.find(stored.Tenant, stored.Run)
	isTimer := stored.Source == "timer" && stored.CreatedBranch != 0
	isStop := stored.Source == inbox.SourceCancel && inbox.ParseStop(stored.Data).Kind != ""
	stopsDevice := isStop && agent != ""
	if isTimer || stopsDevice {
		return stored.refuse("", "returns device %s to rest; to end its holds now, use postrider runs cancel %[1]s", stored.Run)
	}
	return nil
}

// requestRest makes the run's next step end the holds of its device, and command its rest.
func (run *liveRun) requestRest(ctx context.Context, tx *sqlite.Tx, kind, reason string) error {
	if kind == inbox.StopReset && run.operatorPause != "" {
		kind = inbox.StopPause
	}

	to := inbox.Arrival{Tenant: run.tenant, Run: run.name, Agent: run.agent}
	return inbox.Stop{Kind: kind, Reason: reason}.Request(ctx, tx, run.id, to)
}

// restAfterRewind keeps a device from following a state that lacks a later hold or release. status is that of the target
// step. It returns the warning for the operator.
func (run *liveRun) restAfterRewind(ctx context.Context, tx *sqlite.Tx, status, reason string) (string, error) {
	warning := "a rewind of " + run.name + " ends all holds of that device, and commands its rest"
	if run.operatorPause != "" || runstate.Ended(status) {
		warning += "; nothing watches the device afterwards"
	}
	if !runstate.Ended(status) {
		return warning, run.requestRest(ctx, tx, inbox.StopReset, reason)
	}

	if _, err := runstate.Resume(ctx, tx, run.id, "to command its device's rest"); err != nil {
		return "", err
	}
	return warning, run.requestRest(ctx, tx, inbox.StopForce, withReason("cancelled "+byOperator, reason))
}

// warnNotAtRest is the warning while a Stop waits for its step. failure is the error of its last attempt, or "".
func warnNotAtRest(run, kind, failure string) string {
	text := "device " + run + " has not been commanded to rest yet"
	if failure != "" {
		text += ", because the step has failed (" + record.Shorten(failure, 200) + ")"
	}

	text += "; that takes a running node and a working app, and nothing watches the device afterwards"
	if kind == inbox.StopForce {
		text += "; repeating the forced cancellation ends the run at once, and leaves the device as it is"
	}
	return text
}

// awaitRest waits for the Stop that an action has committed, and returns the action's result as of then. The action has
// succeeded, so an error only ends the wait.
func (d *devices) awaitRest(ctx context.Context, store *sqlite.Store, out Stopped, kind string) Stopped {
	if !d.running {
		return out
	}

	latest, deadline := out, time.Now().Add(stepWait)
	for time.Now().Before(deadline) && retry.Sleep(ctx, restPoll) {
		now := out
		settled, err := now.readRest(ctx, store, kind)
		if err != nil {
			break
		}

		if latest.Input != 0 && now.Input == 0 {
			deadline = time.Now().Add(deliveryWait)
		}
		latest = now
		if settled {
			break
		}
	}

	if idempotency.Revise(ctx, store, latest) != nil {
		return out // as a repeat of the request gets it
	}
	return latest
}

// readRest updates the result of an action that has requested a Stop, and reports whether there is nothing to wait for.
func (s *Stopped) readRest(ctx context.Context, store *sqlite.Store, kind string) (settled bool, err error) {
	requestedAt := s.Step
	if err := s.read(ctx, store, store, store.SteadyUS()); err != nil {
		return false, err
	}

	var failure, outcome string
	var calling bool
	err = store.Get(ctx, `SELECT COALESCE(r.last_error, ''), c.finished IS 0, COALESCE(c.outcome, 'ok')
		FROM run r
		LEFT JOIN call c ON c.run = r.id AND c.branch = r.live AND c.step > ?
		WHERE r.tenant = ? AND r.name = ?`,
		[]any{requestedAt, s.Tenant, s.Run}, &failure, &calling, &outcome)
	if err != nil || s.Input != 0 {
		s.Warning = warnNotAtRest(s.Run, kind, failure)
		return s.Status == runstate.Paused, err
	}

	unsent, err := UnsentMessages(ctx, store, s.Tenant, s.Run)
	var but string
	switch {
	case unsent != nil:
		but = ", but that command still waits for the broker"
	case calling:
		but = ", but that call has not finished"
	case outcome != "ok":
		but = ", but that call has failed"
	}

	s.Warning = fmt.Sprintf("the holds of device %s have ended, and its rest was commanded once%s; "+
		"nothing now watches the device, so check that it has followed", s.Run, but)
	return unsent == nil && !calling, err
}
