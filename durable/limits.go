package durable

import (
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/delta"
	"postrider/internal/errcode"
	"postrider/internal/record"
)

// The node checks a step's limits when the step has returned. An app shares the node's memory, and a loop that never waits
// would exhaust that first. So this file stops the code at the limits.

const (
	// maxBranches leaves room for a branch that waits for another, for each call that can be open.
	maxBranches = 2 * record.MaxWorkflowRecords

	// maxUndoBytes leaves the other half of the state to the entries with which an abort performs the list.
	maxUndoBytes = delta.MaxSize / 2
)

// effectsMeter measures a step's effects as they grow.
type effectsMeter struct {
	events, commands, messages, calls int // how many of each are included in bytes
	bytes                             int
}

// check returns an error if the node would refuse the effects, because they pass limit or record.MaxStepBytes.
func (m *effectsMeter) check(out *agent.Effects, limit int) error {
	m.bytes += measure(out.Events, &m.events, func(e agent.Event) int { return len(e.Data) })
	m.bytes += measure(out.Commands, &m.commands, func(c agent.Command) int { return len(c.Data) })
	m.bytes += measure(out.Messages, &m.messages, func(m agent.Message) int { return len(m.Payload) })
	m.bytes += measure(out.Calls, &m.calls, func(c agent.Call) int { return len(c.Args) })

	switch {
	case m.events+m.commands+m.messages+m.calls > limit:
		return fmt.Errorf("the step has more than %d events, commands, messages and calls; spread them over several steps", limit)
	case len(out.Cancel) > limit:
		return fmt.Errorf("the step cancels more than %d timers and commands; spread them over several steps", limit)
	case m.bytes > record.MaxStepBytes:
		return fmt.Errorf("the step's effects have more than %d bytes %s", record.MaxStepBytes, errcode.Fixed.Advice())
	}
	return nil
}

// measure returns the size of the items after the first *seen ones, and updates that number.
func measure[T any](items []T, seen *int, size func(T) int) (bytes int) {
	for _, item := range items[min(*seen, len(items)):] {
		bytes += size(item)
	}
	*seen = len(items)
	return bytes
}

// growth is what the current entry has added.
type growth struct {
	effects       effectsMeter
	stateBytes    int
	endedBranches int // they are no longer in execution.branches
}

// excessOfEffects returns an error if the step already has more effects than the node accepts.
func (x *execution) excessOfEffects() error {
	return x.growth.effects.check(&x.out, record.MaxWorkflowRecords)
}

// growState halts if one entry adds more than a state can hold. No stored entry has, so this applies to replays too.
func (x *execution) growState(bytes int) {
	x.growth.stateBytes += bytes
	if x.growth.stateBytes > delta.MaxSize {
		x.check(fmt.Errorf("the step adds more than %d bytes to the run's state; look for a loop that never waits", delta.MaxSize))
	}
}

// size returns about as many bytes as the item needs in the state, but not more.
func (u *undo) size() int {
	return len(`{"field":"","effect":,"name":"","checksum":""}`) + len(u.Field) + len(u.Effect) + len(u.Name) + len(u.Checksum)
}

func sizeOfUndos(items []*undoItem) (bytes int) {
	for _, u := range items {
		if !u.withdrawn {
			bytes += u.size()
		}
	}
	return bytes
}

// checkUndo halts unless the undo list has room for u. A replay accepts the list that the run has stored.
func (x *execution) checkUndo(u *undoItem) {
	x.growState(u.size())
	switch {
	case !x.live:
	case len(x.undo.registered) >= record.MaxWorkflowRecords:
		x.check(fmt.Errorf("the step registers more than %d undos; look for a loop that never waits", record.MaxWorkflowRecords))
	case sizeOfUndos(x.undo.items)+u.size() > maxUndoBytes:
		x.check(fmt.Errorf("the undo list has more than %d bytes %s", maxUndoBytes, errcode.Fixed.Advice()))
	}
}

// checkBranches halts unless there is room for another branch. One that has failed counts until Wait takes its error.
func (x *execution) checkBranches() {
	if !x.live || len(x.branches)+len(x.futures) <= maxBranches {
		return
	}

	x.futures = slices.DeleteFunc(x.futures, func(b *branch) bool {
		return b.waited || kindOf(b.err) == ErrCancelled //nolint:errorlint // a sentinel
	})
	if len(x.branches)+len(x.futures) > maxBranches {
		x.check(fmt.Errorf("the workflow has more than %d branches; wait for some before you start more", maxBranches))
	}
}

// hasTooManyOpen reports whether the entry has opened more operations than one step can cancel.
func (x *execution) hasTooManyOpen() bool {
	if 2*len(x.ops) <= record.MaxWorkflowRecords {
		return false
	}

	var calls, commands int
	for _, op := range x.ops {
		if op.Timer {
			commands++
		}
		switch op.Kind {
		case "call":
			calls++
		case "ask":
			commands++
		}
	}
	return max(calls, commands) > record.MaxWorkflowRecords && x.isNew(x.ops[len(x.ops)-1])
}

// checkFanOut fails the step if the entry has opened several operations, and the journal has no room for all results. A loop
// continues up to maxEntries, and so does a stored run that already has too many open operations.
func (x *execution) checkFanOut() {
	room := maxEntries + 1 - len(x.state.entries) // the entry with which a workflow ends may pass the limit
	if len(x.ops) <= room {
		return
	}

	var certain, added int
	for _, op := range x.ops {
		if !op.isCertainToAddEntry() {
			continue
		}

		certain++
		reverses := op.Compensation || op.isCleanup()
		if x.isNew(op) && !reverses {
			added++
		}
	}

	if added > 1 && certain > room {
		x.report(bug("%s: the journal has room for %d more results, but %d operations would be open (%d of %d entries are used); "+
			"split the work among child workflows, or into batches with Restart between them",
			x.waitingAt(), room, certain, len(x.state.entries), maxEntries))
	}
}

// isCertainToAddEntry is false for a wait that may never end, or that the code can give up without a failure.
func (op *operation) isCertainToAddEntry() bool {
	if op.Kind == "call" || op.Child != nil { // the outcome is recorded even after a cancellation
		return true
	}

	endsByItself := op.Kind == "ask" || op.Kind == "run" || op.Kind == "sleep" && op.Timer
	return endsByItself && op.branch.scope.find(func(s *scope) bool { return s.branch != nil }) == nil
}
