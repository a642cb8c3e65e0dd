package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// device is a device that an app has declared. readDevice fills in its run and state.
type device struct {
	agent   *setup.Agent
	name    string // the name of the device's run, as the app wrote it
	runName string // the name of the run, as it is stored

	run        query.RunInfo // the zero value if there is no such run
	state      deviceState
	unreadable bool
}

// deviceState is the part of a device's state that the console shows. Both SDKs store the same JSON.
type deviceState struct {
	Wanted, Reported json.RawMessage
	Holds            []deviceHold // the newest is last
	ByHand           *deviceHold  `json:"by_hand"`
	CutOff           bool         `json:"cut_off"`
	Awaiting         bool         // a command has no answer yet
	Unconfirmed      bool         // the lack of an answer has lasted long enough for an alarm
}

type deviceHold struct {
	Holder string // a run, or else words that no run can have as its name
	Value  json.RawMessage
	Until  time.Time
	Lock   bool
}

func (hold deviceHold) isOperatorsLock() bool { return hold.Lock && hold.Holder == "an operator" }

func (hold deviceHold) rank() int {
	switch {
	case hold.isOperatorsLock():
		return 2
	case hold.Lock:
		return 1
	}
	return 0
}

// declaredDevices returns the devices of all apps, without reading their runs.
func (c *Console) declaredDevices(ctx context.Context) (list []device, _ error) {
	stored, err := setup.ReadNode(ctx, c.Node.Store)
	for _, a := range stored.Report.Agents {
		if a.Devices == nil {
			continue
		}
		for _, name := range a.Devices.Runs {
			list = append(list, device{agent: &a, name: name, runName: record.ResolveRun(name)})
		}
	}
	return list, err
}

func hasDevices(a setup.Agent) bool { return a.Devices != nil && len(a.Devices.Runs) > 0 }

// findDevice reads the device of a run. It returns nil if no device is declared with that run.
func (c *Console) findDevice(ctx context.Context, tenant, run string) (*device, error) {
	list, err := c.declaredDevices(ctx)
	i := slices.IndexFunc(list, func(d device) bool { return d.runName == run })
	if i < 0 || tenant != record.DefaultTenant {
		return nil, err
	}
	return c.readDevice(ctx, list[i])
}

// readDevice adds the run and the state to a declared device. A damaged run does not hide the other devices.
func (c *Console) readDevice(ctx context.Context, d device) (*device, error) {
	run, err := query.Show(ctx, c.Node.Store, record.DefaultTenant, d.runName)
	d.run = run.RunInfo

	switch {
	case errors.Is(err, executor.ErrNotFound):
	case sqlite.IsDamage(err):
		d.unreadable = true
	case err != nil:
		return nil, err
	case d.ownsRun() && len(run.State) > 0:
		d.unreadable = json.Unmarshal(run.State, &d.state) != nil
	}
	return &d, nil
}

func (d *device) url() string { return runURL(record.DefaultTenant, d.runName) }

func (d *device) ownsRun() bool { return d.run.Agent == d.agent.Name }

// canLock reports whether the device has a rest, at which the console can lock it.
func (d *device) canLock() bool { return d.agent.Devices.Rest != nil }

// stopped says why the device's run takes no input, or returns "". A missing run is created by its first input.
func (d *device) stopped() string {
	switch {
	case d.run.Run != "" && !d.ownsRun():
		return "its run belongs to the agent " + d.run.Agent
	case d.run.Status == "done" || d.run.Status == "failed":
		return "its run has ended"
	case d.run.Status == "paused" || d.run.Held: // a held run may still take the step of a cancellation
		return "its run is paused"
	}
	return ""
}

// unwatched says why nothing keeps the device at its wanted value, or returns "".
func (d *device) unwatched() string {
	return cmp.Or(d.stopped(),
		when(d.unreadable, "its state cannot be read"),
		when(d.run.Run == "", "it has no run yet"),
		when(isRetrying(&d.run), "the next step of its run has not succeeded yet"))
}

func (d *device) hasProblem() bool {
	return d.unwatched() != "" || d.state.Unconfirmed || d.state.CutOff
}
