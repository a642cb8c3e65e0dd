package durable

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"postrider/internal/record/journal"
)

// This file follows an input from the wait that has taken it to the code that reads the result of its Future. The input is
// unread again if that Future is cancelled, or if the workflow restarts. Otherwise it is reported at the end.

// take is an input, a message or an answer that a branch has got, and has not acted on.
type take struct {
	entry *entry
	name  string // the type of an input, or else the operation
	value any    // nil if the wait does not return it

	scope    *scope // that of the Future whose function has returned since
	isResult bool   // that function has returned the input itself, so no variable needs to have it
	decided  bool
	returned bool
}

// noteTake follows a wait of the running branch.
func (x *execution) noteTake(op *operation, value any) {
	if op.err != nil || op.entry == nil {
		return
	}
	op.branch.take = &take{entry: op.entry, name: cmp.Or(op.entry.Type, op.String()), value: value}
}

// keepTake follows the function of a Future, which has returned result.
func (x *execution) keepTake(s *scope, result any) {
	t := s.branch.take
	if t == nil || s.branch.err != nil {
		return
	}

	// A result without content tells nothing, and the function has probably assigned the input to a variable.
	isEmpty := result == nil || reflect.TypeOf(result).Size() == 0
	isEqual := reflect.DeepEqual(result, t.value)
	if isEmpty && !isEqual {
		return
	}

	t.scope = s
	t.isResult = isEqual && !isEmpty && t.entry.Kind == kindInput
	x.inputs.takes = append(x.inputs.takes, t)
}

// markSeen notes that the code has the result of b. It returns false if another wait has taken the input in it since.
func (m *mailbox) markSeen(b *branch) bool {
	t := b.take
	if t == nil {
		return true
	}

	if t.returned && !slices.Contains(m.unread, t.entry) {
		return false
	}
	m.takes = slices.DeleteFunc(m.takes, func(other *take) bool { return other.entry == t.entry })
	m.markRead(t.entry)
	b.take = nil
	return true
}

// returnCancelled gives back the inputs of the cancelled futures. Cancel does not, because Wait often follows it.
func (x *execution) returnCancelled() {
	for _, t := range slices.Clone(x.inputs.takes) {
		isAbandoned := t.isResult && t.scope.isCancelled()
		if t.decided || !isAbandoned {
			continue
		}

		t.decided = true
		if unread := fmt.Sprint(journal.OpUnread, " ", t.entry.Step); x.decide(unread, true) {
			x.record(unread)
			x.inputs.giveBack(t)
		}
	}
}

func (m *mailbox) giveBack(t *take) {
	t.returned = true
	m.hasReturned = true
	m.takes = slices.DeleteFunc(m.takes, func(other *take) bool { return other == t })
	m.unread = append(m.unread, t.entry)
	slices.SortStableFunc(m.unread, func(a, b *entry) int { return cmp.Compare(a.Step, b.Step) })
}

// offerReturned is called when all branches wait. It reports whether some may continue.
func (x *execution) offerReturned() bool {
	x.returnCancelled()
	if !x.inputs.hasReturned {
		return false
	}

	x.inputs.hasReturned = false
	for _, op := range slices.Clone(x.ops) {
		if op.cases != nil {
			x.takeUnread(op)
		}
	}
	return true
}

// receiversOf returns the operations that wait for an input's type. Those of the branches that have lost in First come last,
// because the workflow may never look at what they take.
func (x *execution) receiversOf(e *entry) []*operation {
	var all, awaited, lost []*operation
	for _, op := range x.ops {
		if !slices.ContainsFunc(op.cases, func(c SelectCase) bool { return c.typ == e.Type }) {
			continue
		}

		all = append(all, op)
		if op.branch.scope.find(func(s *scope) bool { return s.lost }) != nil {
			lost = append(lost, op)
		} else {
			awaited = append(awaited, op)
		}
	}

	if sorted := append(awaited, lost...); x.decide(journal.OpPass, !slices.Equal(sorted, all)) {
		x.record(journal.OpPass)
		return sorted
	}
	return all
}

// reportUnread follows the end of the workflow's function and its branches. A restart keeps the inputs.
func (x *execution) reportUnread(restarts bool) {
	counts := map[string]int{}
	for _, t := range slices.Clone(x.inputs.takes) {
		if t.isResult {
			x.inputs.giveBack(t)
		} else {
			counts[t.name]++
		}
	}

	for typ, count := range x.inputs.countUnread() {
		if !restarts {
			counts[typ] += count
		}
	}
	if len(counts) > 0 {
		x.emit("workflow.unread", counts)
	}
}
