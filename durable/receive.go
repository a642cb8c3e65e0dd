package durable

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

const maxUnread = 1000

// mailbox has the inputs that the code has not seen.
type mailbox struct {
	// unread has the inputs that a wait can take, oldest first.
	unread []*entry

	// takes has the inputs in the results of futures that no code has seen.
	takes []*take

	// hasReturned means that an input is unread again, and has not been offered to the open waits since.
	hasReturned bool
}

// Receive returns the data of the oldest unread input of a type, or waits for one. A run keeps each input until it is
// received. An input that is not a valid T becomes a dead letter or is skipped with an event, and the wait continues.
func Receive[T any](w *Workflow, typ string, timeout time.Duration) (data T, err error) {
	_, err = Select(w, timeout, Case(typ, &data, nil))
	if err == nil {
		w.x.running.Load().take.value = data
	}
	return data, err
}

// SelectCase is a kind of input for [Select]. [Case] creates it.
type SelectCase struct {
	typ    string
	accept acceptor
	err    error
}

// Case stands for the inputs of a type for which match returns true, and stores the data of the selected one in data.
// match may be nil. It must only compute its result.
func Case[T any](typ string, data *T, match func(T) bool) SelectCase {
	if typ == "" || data == nil {
		return SelectCase{}
	}
	return SelectCase{typ, into(data, match), value.Check(reflect.TypeFor[T]())}
}

// Select is [Receive] for the oldest input that fits one of the cases. It returns that input's type.
func Select(w *Workflow, timeout time.Duration, cases ...SelectCase) (typ string, err error) {
	x := w.enter()
	var types []string
	for _, c := range cases {
		x.check(c.err)
		types = append(types, c.typ)
	}

	types = slices.Compact(slices.Sorted(slices.Values(types)))
	if len(types) == 0 || types[0] == "" {
		x.check(errors.New("a wait for an input needs a type, and a variable for its data"))
	}
	op := &operation{Kind: "receive", Name: types[0], cases: cases}
	if len(types) > 1 {
		op.Kind = "select"
		op.Name = string(value.MustEncode(types))
	}

	if x.open(op, timed(timeout)) && !x.takeUnread(op) {
		x.setTimer(op, timeout, "")
	}
	err = x.wait(op)
	x.noteTake(op, nil)
	return op.taken, err
}

// timed marks a wait that has a timeout. The duration is not recorded, so a change of it strands no run.
func timed(timeout time.Duration) string {
	if timeout == Forever {
		return ""
	}
	return "timeout"
}

// takeUnread skips invalid inputs, because it is too late to make them dead letters.
func (x *execution) takeUnread(op *operation) bool {
	x.returnCancelled()
	for _, e := range slices.Clone(x.inputs.unread) {
		taken, err := x.offer(e, op)
		if taken {
			return true
		}

		if skip := fmt.Sprint("skip ", e.Step); x.decide(skip, err != nil) {
			x.record(skip)
			x.inputs.markRead(e)
			reason := shorten(fmt.Sprint("invalid input: ", err))
			x.emit("workflow.input_rejected", map[string]string{"type": e.Type, "error": reason})
		} else if err != nil {
			x.reject(err)
		}
	}
	return false
}

func (x *execution) deliverInput(e *entry) {
	x.inputs.unread = append(x.inputs.unread, e)
	taken, err := x.offer(e, x.receiversOf(e)...)
	if err != nil {
		x.reject(err)
		return
	}

	overflows := !taken && len(x.inputs.unread) > maxUnread
	if overflows && x.live {
		x.report(refusal("the workflow has %d unread inputs", maxUnread))
	}
}

// offer gives an input to the first operation that takes it. It returns an error if all cases of its type find it
// invalid. A replay takes only the input that was taken then, even if that now lacks a field.
func (x *execution) offer(e *entry, ops ...*operation) (taken bool, err error) {
	// The operation "pass" says that an earlier case has refused the input only because it would have changed it.
	take, pass := fmt.Sprint("take ", e.Step), fmt.Sprint("pass ", e.Step)
	isChecked := x.decide(pass, true)
	if !isChecked && !x.decide(take, true) {
		return false, nil
	}

	x.prepare(e, isChecked)
	taker, refusals := firstTaker(e, ops, true)
	if taker == nil && !x.live {
		taker, refusals = firstTaker(e, ops, false)
	}
	if taker == nil {
		return false, cmp.Or(refusals...)
	}

	if x.decide(pass, slices.ContainsFunc(refusals, value.IsLoss)) {
		x.record(pass)
	}
	taker.taken = e.Type
	taker.entry = e
	x.record(take)
	x.inputs.markRead(e)
	x.finish(taker, nil)
	return true, nil
}

// firstTaker also returns the errors of the cases before the taker. Without a taker, it returns them if all cases have one.
func firstTaker(e *entry, ops []*operation, isNew bool) (_ *operation, refusals []error) {
	isValid := false
	for _, op := range ops {
		for _, c := range op.cases {
			if c.typ != e.Type {
				continue
			}

			taken, err := c.accept(e.content, isNew)
			if taken {
				return op, refusals
			}
			isValid = isValid || err == nil
			refusals = append(refusals, err)
		}
	}

	if isValid {
		return nil, nil
	}
	return nil, refusals
}

func (m *mailbox) markRead(e *entry) {
	m.unread = slices.DeleteFunc(m.unread, func(other *entry) bool { return other == e })
}

func (m *mailbox) countUnread() map[string]int {
	counts := map[string]int{}
	for _, e := range m.unread {
		counts[e.Type]++
	}
	return counts
}

// ReceiveMessage waits for the next MQTT message on a filter for which match returns true. One of the filters of
// [WorkflowDef.Listen] must cover the filter. match may be nil, and a replay does not call it.
//
// Only a message that arrives after the step's commit counts, and never a retained one. A command that the same step has
// published cannot be answered too early. A payload that is not a valid T is skipped with an event.
func ReceiveMessage[T any](
	w *Workflow, filter string, timeout time.Duration, match func(topic string, payload T) bool,
) (topic string, payload T, err error) {
	x := w.enter()
	if x.live { // a wait that has ended needs its filter no more
		x.check(value.Check(reflect.TypeFor[T]()))
		x.check(x.host.checkListens(filter))
	}

	op := &operation{Kind: "message", Name: filter}
	op.match = func(c content) (bool, error) {
		v, err := decode[T](c, true)
		return err == nil && (match == nil || match(c.Topic, v)), err
	}
	op.accept = func(c content, isNew bool) (bool, error) {
		topic = c.Topic
		return into(&payload, nil)(c, isNew)
	}

	if x.open(op, timed(timeout)) {
		x.setTimer(op, timeout, filter)
	}
	err = x.wait(op)
	x.noteTake(op, payload)
	return topic, payload, err
}

func (o *workflowOptions) checkListens(filter string) error {
	if err := record.CheckFilter(filter); err != nil {
		return fmt.Errorf("the filter %w", err)
	}
	if !ingress.CoversFilter(o.listen, filter) {
		return fmt.Errorf("no filter of the workflow covers %s; add one with Listen", filter)
	}
	return nil
}

// offerMessage returns the entry for a message, or nil if no wait takes it.
func (x *execution) offerMessage(in *agent.Input) *entry {
	m := messageOf(in)
	if m == nil {
		return nil
	}

	e := &entry{Kind: kindMessage, content: contentOf(in, m)}
	var invalid error
	for _, op := range x.ops {
		if op.match == nil || !slices.Contains(m.Waits, op.ID) {
			continue
		}

		taken, err := matchMessage(op, e.content)
		invalid = cmp.Or(invalid, err)
		if taken {
			e.Waits = append(e.Waits, op.ID)
		}
	}

	if e.Waits != nil {
		return e
	}
	if invalid != nil {
		x.emit("workflow.message_rejected", map[string]string{"topic": m.Topic, "error": shorten(invalid.Error())})
	}
	return nil
}

// matchMessage recovers from a panic, because a device's odd payload must not pause a run whose timeout raises an alarm.
func matchMessage(op *operation, c content) (taken bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = errors.New(panicked(p).Message)
		}
	}()
	return op.match(c)
}

func (x *execution) deliverMessage(e *entry) {
	for _, id := range e.Waits {
		op := x.byID(id)
		if op == nil || op.match == nil {
			x.report(x.mismatch(x.waitingAt(), "does not wait for this message"))
		} else if _, err := op.accept(e.content, false); err != nil {
			x.reject(err)
		} else {
			op.entry = e
			x.finish(op, nil)
		}
	}
}
