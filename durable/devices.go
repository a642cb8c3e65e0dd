package durable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/builtin"
	"postrider/internal/device"
	"postrider/internal/record/ingress"
)

// Devices are at rest unless they are held. Every hold ends, and a command is repeated until the device reports it. V is
// the type of their values. docs/reference/devices.md has the rules.
type Devices[V any] struct {
	group device.Group

	// invalid is an error in the declaration, which the App reports.
	invalid error
}

// DeviceOptions says how devices are commanded, and how they behave. Set Command and Report, or else Tool.
type DeviceOptions[V any] struct {
	Command string // the topic of commands, in which {} stands for a device's name
	Report  string // the topic on which a device reports its value; optional with Tool

	// Rest is the value outside a hold, such as new("OFF"). Without it, a device gets no command outside a hold, and
	// afterwards returns to what it reported before. A restore can lose that value.
	Rest *V

	// Field is the member of a JSON object that has the value, in reports and in commands on a topic.
	Field string

	// Reads translates a report or its Field, or returns false to ignore it. It gets a string without its quotes, and
	// anything else as JSON.
	Reads func(report string) (V, bool)

	// Payload returns the [Message.Payload] of a command, for a device that can end a hold by itself. It gets the seconds
	// that are left, which are 0 at rest.
	Payload func(value V, seconds int) any

	// Tool takes the place of Command, and its success is the confirmation. The App must list it as idempotent.
	Tool    Tool[DeviceCommand[V], struct{}]
	AutoOff bool // Tool gets the seconds that are left, as Payload does

	// ByHand lets a change that the app has not commanded stand for that long. A device that powers up on looks the same
	// as a person, so use it for lamps, and never for valves or pumps.
	ByHand time.Duration

	ReportOnChange bool          // the device does not answer a command that changes nothing
	Tolerance      float64       // how far a reported number may be from a held one
	Travel         time.Duration // how long the device may report other values after a command
	NoCutOff       bool          // a held device that returns to rest by itself gets the held value again
	Retry          time.Duration // the delay before the first repeat; default: 5 s

	// Notify names an [Agent] of the App. Its run of the same name gets each [DeviceNotice] for which it has a handler.
	Notify string
}

// DeviceCommand is the argument of [DeviceOptions.Tool].
type DeviceCommand[V any] struct {
	Device  string `json:"device"`
	Value   V      `json:"value"`
	Seconds int    `json:"seconds,omitempty"` // only with AutoOff; 0 at rest
}

// DeviceNotice is the data of the events and inputs device.unconfirmed, device.confirmed, device.cut_off, device.by_hand
// and device.hold_missed.
type DeviceNotice struct {
	Devices string `json:"devices"` // the name of the declaration
	Device  string `json:"device"`
	Value   any    `json:"value"` // a string, a float64 or a bool
	Text    string `json:"text"`  // for a person, such as: valve 2 has not confirmed CLOSE

	// Reason says why a hold has not taken effect: late, restored, locked, unconfirmed, unknown_value, overridden,
	// released, by_hand or cut_off.
	Reason string `json:"reason,omitempty"`
}

// Holder is a [*Workflow] or a [*Step]. Its run has at most one hold or lock on each device.
type Holder interface {
	holder() (effects Effects, tenant string, now time.Time)
}

func (w *Workflow) holder() (Effects, string, time.Time) {
	x := w.enter()
	return w.Effects, x.request.Tenant, x.entry.Now
}

func (s *Step) holder() (Effects, string, time.Time) { return s.Effects, s.request.Tenant, s.Now }

// NewDevices declares devices that behave alike. They are a pure, unattended agent, with the run NAME-DEVICE for each.
func NewDevices[V cmp.Ordered | ~bool](name string, devices []string, o DeviceOptions[V]) Devices[V] {
	d := Devices[V]{group: device.Group{
		Name: name, Devices: slices.Compact(slices.Sorted(slices.Values(devices))), Driver: o.driver(),
		ByHand: o.ByHand, Retry: cmp.Or(o.Retry, 5*time.Second), Travel: o.Travel,
		ReportOnChange: o.ReportOnChange, CutOff: !o.NoCutOff, Tolerance: o.Tolerance, Notify: o.Notify,
	}}

	switch {
	case o.Payload != nil && o.Tool.name != "":
		d.invalid = errors.New("the option Payload is for a topic; with AutoOff, the tool gets the seconds")
	case o.AutoOff && o.Tool.name == "":
		d.invalid = errors.New("the option AutoOff is for a tool; with Payload, a command on a topic has the seconds")
	case o.Rest != nil:
		d.group.Rest, d.invalid = device.ValueOf("the option Rest", *o.Rest)
	}
	return d
}

// driver hides the type of the values from the rules.
func (o DeviceOptions[V]) driver() device.Driver {
	d := device.Driver{
		Command: o.Command, Tool: o.Tool.name, Report: o.Report, Field: o.Field, AutoOff: o.AutoOff || o.Payload != nil,
	}
	d.Accepts = func(v device.Value) error {
		_, err := device.As[V](v)
		return err
	}

	running := &runningFunctions{counts: map[deviceFunction]int{}}
	if o.Reads != nil {
		d.Reads = func(ctx context.Context, name string, report json.RawMessage) (any, error) {
			key := deviceFunction{name: "Reads", device: name}
			return guardFunction(ctx, running, key, func() (any, error) { return o.read(report), nil })
		}
	}
	if o.Payload != nil || d.Tool != "" {
		d.Payload = func(ctx context.Context, name string, v device.Value, seconds int) ([]byte, error) {
			key := deviceFunction{name: "Payload", device: name, forRest: seconds == 0}
			return guardFunction(ctx, running, key, func() ([]byte, error) { return o.encode(name, v, seconds) })
		}
	}
	return d
}

// read returns the result of Reads, or nil to ignore the report.
func (o DeviceOptions[V]) read(report json.RawMessage) any {
	text := string(report)
	_ = json.Unmarshal(report, &text) // only a string loses its quotes

	if meaning, ok := o.Reads(text); ok {
		return meaning
	}
	return nil
}

// encode returns the result of Payload, or the argument of Tool.
func (o DeviceOptions[V]) encode(name string, v device.Value, seconds int) ([]byte, error) {
	typed, err := device.As[V](v)
	switch {
	case err != nil:
		return nil, err
	case o.AutoOff:
		return value.Encode(DeviceCommand[V]{Device: name, Value: typed, Seconds: seconds})
	case o.Payload == nil:
		return value.Encode(DeviceCommand[V]{Device: name, Value: typed})
	}

	payload := o.Payload(typed, seconds)
	if payload == nil {
		return nil, errors.New("the function Payload has returned nil")
	}
	return encodePayload(payload)
}

// Hold keeps a device at a value for a duration. It replaces this run's hold on the device, and the newest hold of all
// runs decides. A workflow that fails or is cancelled releases its holds. After a return, they run to their deadlines.
func (d Devices[V]) Hold(h Holder, device string, value V, duration time.Duration) {
	d.hold(h, device, value, duration, false)
}

// Lock is a hold that outranks the other runs' calls of Hold. If the device has a rest, the value must be that.
func (d Devices[V]) Lock(h Holder, device string, value V, duration time.Duration) {
	d.hold(h, device, value, duration, true)
}

// Release ends this run's hold or lock on a device, if it has one.
func (d Devices[V]) Release(h Holder, device string) {
	e, tenant, _ := h.holder()
	if err := d.group.CheckHolder(tenant, device); err != nil {
		e.sink.misuse(err)
	}
	e.sink.act(d.command("release", device, nil))

	if w, ok := h.(*Workflow); ok {
		w.x.noteReleased(d.group.RunOf(device))
	}
}

// Confirmed waits until a device has the value of this run's hold or lock, which it may already have. If the hold ends
// first, the error is a [*Failure] whose Code is the reason, as [Devices.Ended] returns it.
func (d Devices[V]) Confirmed(w *Workflow, device string, timeout time.Duration) error {
	_, err := d.follow(w, device, "confirmed", "confirm", timeout)
	return err
}

// Ended waits until this run's hold or lock on a device has ended, which it may already have. A renewal with the same value
// is no end. To wait for something else as well, call Ended in a branch of [Go], and use [First].
//
// The reason is "expired", "released", "cancelled", "cut_off" or "restored". If the hold has not taken effect, it can also
// be "late", "locked", "unconfirmed", "overridden", "by_hand" or "unknown_value".
func (d Devices[V]) Ended(w *Workflow, device string, timeout time.Duration) (reason string, err error) {
	return d.follow(w, device, "ended", "end", timeout)
}

func (d Devices[V]) follow(w *Workflow, name, typ, event string, timeout time.Duration) (reason string, err error) {
	x := w.enter()
	x.check(d.group.CheckHolder(x.request.Tenant, name))
	return x.awaitHold(*d.command(typ, name, nil).command, event, timeout)
}

func (d Devices[V]) hold(h Holder, name string, v V, duration time.Duration, lock bool) {
	e, tenant, now := h.holder()
	data, err := d.group.HoldData(v, now, duration, lock)
	if err = cmp.Or(d.group.CheckHolder(tenant, name), err); err != nil {
		e.sink.misuse(err)
	}

	// A replay does not compare the duration or the lock, so an edit of them strands no run.
	e.sink.noteHold(d.command("release", name, nil), lock)
	e.sink.act(d.command("hold", name, data, v))
}

// command returns an input for a device's run. A replay compares the device and the further arguments.
func (d Devices[V]) command(typ, name string, data any, args ...any) effect {
	c := agent.Command{Agent: d.group.Name, Run: d.group.RunOf(name), Type: typ, Data: value.MustEncode(data)}
	return effect{name: "send " + c.Agent + " " + typ, args: append([]any{name}, args...), command: &c}
}

func (d Devices[V]) declare(p *program) error {
	g := &d.group
	g.Log = p.log
	if err := cmp.Or(d.invalid, g.Check(), g.CheckRest(context.Background())); err != nil {
		return fmt.Errorf("the devices %s: %w", g.Name, err)
	}
	p.checks = append(p.checks, func() error { return linkDevices(p, g) })

	for _, name := range g.Devices { // by name, because a restored backup or a new card may lack the run
		run := g.RunOf(name)
		p.hosted.Connects = append(p.hosted.Connects, ingress.Connect{Agent: g.Name, Run: run})
		if g.Report == "" {
			continue
		}

		reports := Topic{Filter: device.TopicOf(g.Report, name), Run: run, Retained: g.Rest == nil || g.ReportOnChange}
		if err := p.subscribe(g.Name, reports); err != nil {
			return err
		}
	}

	if g.Field != "" || g.Reads == nil {
		p.hosted.ReportFields[g.Name] = g.Field
	}
	p.hosted.Inputs[g.Name] = []builtin.Input{} // they come from Devices
	return p.addAgent(g.Name, device.NewAgent(g))
}

// linkDevices finds the tool and the agent that the options name.
func linkDevices(p *program, g *device.Group) error {
	isRepeatable := slices.Contains(p.hosted.Idempotent, g.Tool) && !slices.Contains(p.hosted.Approve, g.Tool)
	if g.Tool != "" && !isRepeatable {
		return fmt.Errorf("the devices %s repeat their tool %s, so the App must list it as idempotent, and without approval",
			g.Name, g.Tool)
	}

	for _, in := range p.hosted.Inputs[g.Notify] {
		if slices.Contains(device.Notices, in.Type) {
			g.Notified = append(g.Notified, in.Type)
		}
	}
	if g.Notify != "" && len(g.Notified) == 0 {
		return fmt.Errorf("the devices %s: the option Notify must name an agent of the App that handles one of %s",
			g.Name, strings.Join(device.Notices, ", "))
	}
	return nil
}
