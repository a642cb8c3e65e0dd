package durable

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"postrider/internal/builtin"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/node"
)

// WorkflowDef declares a workflow whose start has data of the type In, and whose result has the type Out. The methods
// that set an option return a copy.
type WorkflowDef[In, Out any] struct{ o workflowOptions }

type workflowOptions struct {
	name string

	// bind returns the workflow's function with the data of its start.
	bind func(start content, isNew bool) (func(*Workflow) (any, error), error)

	unattended        bool
	concurrency       int    // 0: no limit; negative: invalid
	startMode         string // ingress.ModeOverlap or ModeStart, if the app has chosen
	topics            []Topic
	schedules, listen []string
}

// NewWorkflow declares a workflow, which an input of the type start begins. If f returns an error, the undo list is
// performed and the run fails. Return a [*Failure] for a text that clients and consumers may see.
func NewWorkflow[In, Out any](name string, f func(*Workflow, In) (Out, error)) WorkflowDef[In, Out] {
	d := WorkflowDef[In, Out]{workflowOptions{name: name}}
	if f != nil {
		d.o.bind = func(start content, isNew bool) (func(*Workflow) (any, error), error) {
			in, err := decode[In](start, isNew)
			return func(w *Workflow) (any, error) { return f(w, in) }, err
		}
	}
	return d
}

// Unattended makes no failure wait for a person. A call with an unknown outcome returns [ErrUncertain], and a bug
// performs the undo list and fails the run.
func (d WorkflowDef[In, Out]) Unattended() WorkflowDef[In, Out] {
	d.o.unattended = true
	return d
}

// Concurrency limits the workflow to n active runs on this node. The others wait in the order of their starts, also
// across restarts. A run keeps its place until it has ended, which is after its undo list.
func (d WorkflowDef[In, Out]) Concurrency(n int) WorkflowDef[In, Out] {
	d.o.concurrency = cmp.Or(n, -1)
	return d
}

// OnTopic starts a run for each MQTT message on a filter, with the payload as its data. It requires
// [WorkflowDef.Overlap] or [WorkflowDef.NoOverlap]. A message is skipped if the broker had retained it, or if it has
// waited for longer than maxAge. A maxAge of 0 means no limit.
func (d WorkflowDef[In, Out]) OnTopic(filter string, maxAge time.Duration) WorkflowDef[In, Out] {
	d.o.topics = append(slices.Clip(d.o.topics), Topic{Filter: filter, MaxAge: maxAge})
	return d
}

// OnSchedule starts a run for each tick of a schedule such as "0 6 * * *" or "@every 1h", unless the previous run is
// unfinished.
func (d WorkflowDef[In, Out]) OnSchedule(spec string) WorkflowDef[In, Out] {
	d.o.schedules = append(slices.Clip(d.o.schedules), normalSpec(spec))
	return d
}

// Overlap lets a message or a tick start a run although the previous one is unfinished.
func (d WorkflowDef[In, Out]) Overlap() WorkflowDef[In, Out] {
	d.o.startMode = ingress.ModeOverlap
	return d
}

// NoOverlap skips a message while the previous run of its exact topic is unfinished. A schedule does that by default.
func (d WorkflowDef[In, Out]) NoOverlap() WorkflowDef[In, Out] {
	d.o.startMode = ingress.ModeStart
	return d
}

// Listen subscribes to a filter within which the runs may use [ReceiveMessage].
func (d WorkflowDef[In, Out]) Listen(filter string) WorkflowDef[In, Out] {
	d.o.listen = append(slices.Clip(d.o.listen), filter)
	return d
}

// Child runs the workflow as a child of w, in the named run, and waits for its result. It is a typed form of [Ask].
func (d WorkflowDef[In, Out]) Child(w *Workflow, run string, in In, timeout time.Duration) (Out, error) {
	return Ask[Out](w, Command{Agent: d.o.name, Run: run, Type: journal.Start, Data: in}, timeout)
}

func normalSpec(spec string) string { return strings.Join(strings.Fields(spec), " ") }

func (d WorkflowDef[In, Out]) declare(p *program) error {
	o := d.o
	if o.bind == nil {
		return fmt.Errorf("the workflow %s has no function", o.name)
	}
	if o.concurrency < 0 {
		return fmt.Errorf("the concurrency of the workflow %s must be at least 1; omit it for no limit", o.name)
	}
	if err := o.checkOverlap(); err != nil {
		return err
	}

	p.hosted.Inputs[o.name] = []builtin.Input{describeInput[In](journal.Start)}
	return cmp.Or(
		checkTypes("the workflow "+o.name, reflect.TypeFor[In](), reflect.TypeFor[Out]()),
		p.addAgent(o.name, &hostedWorkflow{workflowOptions: &o, program: p}),
		o.declareTriggers(p),
	)
}

func (o *workflowOptions) checkOverlap() error {
	if o.startMode == ingress.ModeOverlap && len(o.topics)+len(o.schedules) == 0 {
		return fmt.Errorf("the workflow %s has Overlap, but neither OnTopic nor OnSchedule", o.name)
	}
	if o.startMode != "" || len(o.topics) == 0 {
		return nil
	}

	var note string
	if len(o.schedules) > 0 {
		note = "; the choice also applies to the schedule"
	}
	return fmt.Errorf("the workflow %s has OnTopic, so it needs Overlap or NoOverlap: with Overlap, every message "+
		"starts a run, as an order should; with NoOverlap, a message is dropped while the previous run of its topic "+
		"is unfinished, as a second press of a button should be%s", o.name, note)
}

func (o *workflowOptions) declareTriggers(p *program) error {
	mode := cmp.Or(o.startMode, ingress.ModeStart)
	for _, spec := range slices.Compact(slices.Sorted(slices.Values(o.schedules))) {
		_, tickErr := o.bind(sampleTick, true)
		if err := p.schedule(node.Schedule{Spec: spec, Agent: o.name, Run: mode}, tickErr); err != nil {
			return err
		}
	}

	for _, t := range o.topics {
		t.Run = mode
		if err := p.subscribe(o.name, t); err != nil {
			return err
		}
	}
	for _, filter := range o.listen {
		if err := p.subscribe(o.name, Topic{Filter: filter, Run: ingress.ModeListen}); err != nil {
			return err
		}
	}
	return nil
}
