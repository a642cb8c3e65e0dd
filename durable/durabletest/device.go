package durabletest

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"postrider/executor/query"
	"postrider/internal/device"
	"postrider/node"
)

// Device is a device that answers its commands. [Node.Play] returns it. A Deploy does not change its topics or its reports.
type Device struct {
	n *Node

	mu     sync.Mutex // the broker delivers commands on its own goroutine
	played *device.Played
}

// PlayOptions has what the declaration of a device does not say.
type PlayOptions struct {
	// Value is the value with which the device begins. The default is its Rest.
	Value any

	// Reports is the inverse of the option Reads, and is required with that. It gets the value as [Device.Value] returns it.
	// Its result is the report or its Field: a string is sent as it is, and anything else as JSON.
	Reports func(value string) any
}

// Play plays a device of [durable.NewDevices], as in Play("valve", "2", PlayOptions{}). It reports its value now, and then
// follows and answers each command at once. A device with a Tool needs a fake of that tool instead.
func (n *Node) Play(devices, name string, o PlayOptions) *Device {
	n.T.Helper()
	n.wait()
	d, err := n.newDevice(devices, name, o)
	if err != nil {
		n.T.Fatalf("play %s %s: %v", devices, name, err)
	}

	d.Online()
	return d
}

func (n *Node) newDevice(devices, name string, o PlayOptions) (*Device, error) {
	agent, isDeclared := n.agents[devices].(*device.Agent)
	if !isDeclared {
		return nil, fmt.Errorf("the app has no devices with the name %s", devices)
	}
	played, err := agent.Play(name, o.Value, o.Reports)
	if err != nil {
		return nil, err
	}

	b := &n.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.ContainsFunc(b.devices, func(d *Device) bool { return d.played.Run == played.Run }) {
		return nil, fmt.Errorf("the test already plays %s", played.Run)
	}

	d := &Device{n: n, played: played}
	b.devices = append(b.devices, d)
	return d, nil
}

// Value returns the value that the device has now, whatever the node knows. It is a string without its quotes, or else JSON.
func (d *Device) Value() string {
	d.n.wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.played.Value()
}

// Set changes the value without a command, as a person or a fault does. The device reports it if it is online.
func (d *Device) Set(value any) {
	d.n.T.Helper()
	d.act(func() ([]byte, error) { return d.played.Set(value) })
}

// Offline makes the device miss all commands, and report nothing.
func (d *Device) Offline() {
	d.n.T.Helper()
	d.act(func() ([]byte, error) { return d.played.SetOnline(false) })
}

// Online connects the device, which reports its value.
func (d *Device) Online() {
	d.n.T.Helper()
	d.act(func() ([]byte, error) { return d.played.SetOnline(true) })
}

func (d *Device) act(change func() ([]byte, error)) {
	d.n.T.Helper()
	d.n.wait()
	d.n.check(d.change(d.n.T.Context(), change))
	d.n.settle()
}

// change publishes the report that f returns.
func (d *Device) change(ctx context.Context, f func() ([]byte, error)) error {
	d.mu.Lock()
	report, err := f()
	d.mu.Unlock()

	if err != nil {
		return fmt.Errorf("play %s: %w", d.played.Run, err)
	}
	if report == nil {
		return nil
	}
	return d.n.broker.publish(ctx, message{topic: d.played.ReportTopic, payload: report})
}

// receive takes any message of the app, and obeys those that are the commands of the device's run.
func (d *Device) receive(ctx context.Context, store *node.Store, m *sentMessage) error {
	if m.topic != d.played.CommandTopic || m.run != node.RunName(d.played.Run) {
		return nil
	}

	step, err := query.EffectsOf(ctx, store, m.branch, m.step)
	if err != nil {
		return err
	}
	return d.change(ctx, func() ([]byte, error) { return d.played.Receive(step.State) })
}
