package durable

import (
	"slices"

	"postrider/internal/record/journal"
)

// This file performs a part of the undo list while the workflow continues.

// scope is an attempt of Retry, or a branch of Go. It owns the undos that are registered in it. The workflow's function has
// the scope nil.
type scope struct {
	parent *scope
	branch *branch // nil for an attempt

	cancelled bool // Cancel has been called for the branch
	lost      bool // First has chosen another future, and nothing has waited for this one since
	failed    bool // the undos of this scope and of those within it are due
}

// find returns the innermost matching scope among s and those around it, or nil.
func (s *scope) find(match func(*scope) bool) *scope {
	for s != nil && !match(s) {
		s = s.parent
	}
	return s
}

func (s *scope) isWithin(root *scope) bool {
	return s.find(func(outer *scope) bool { return outer == root }) != nil
}

func (s *scope) isCancelled() bool {
	return s.find(func(outer *scope) bool { return outer.cancelled }) != nil
}

// attempt calls f in a new scope. If isRepeated accepts its error, the attempt is rolled back.
func (x *execution) attempt(f func() error, isRepeated func(error) bool) error {
	b := x.running.Load()
	s := &scope{parent: b.scope}
	b.scope = s
	defer func() { b.scope = s.parent }()

	err := f()
	if !isRepeated(err) || x.refusalOf(b) != nil {
		return err
	}

	s.failed = true
	if incomplete := x.rollBack(s); incomplete != nil {
		return incomplete
	}
	return err
}

// endBranch follows the function of a branch of Go, and rolls the branch back if Cancel has interrupted it.
func (x *execution) endBranch(s *scope) {
	if !s.isCancelled() {
		return
	}
	s.failed = s.branch.err != nil

	// The outermost cancelled branch performs the undos, so that their order is that of the whole list.
	isOpen := func(outer *scope) bool { return outer.branch != nil && !outer.branch.done && outer.isCancelled() }
	if s.parent.find(isOpen) != nil {
		return
	}
	if incomplete := x.rollBack(s); incomplete != nil {
		s.branch.err = incomplete
	}
}

// rollBack performs the undos of the failed scopes within root, once its branches have ended. If one is given up, it stops
// the workflow and returns the error, because a further attempt or a fallback would act twice.
func (x *execution) rollBack(root *scope) error {
	self := x.running.Load()
	isRunning := func(b *branch) bool { return b != self && !b.done && b.scope.isWithin(root) }
	isDue := func(u *undoItem) bool {
		return u.scope.find(func(s *scope) bool { return s.failed }).isWithin(root)
	}

	// A replay tests this too, because the entry's next operation may be the rollback of another branch.
	hasWork := slices.ContainsFunc(x.undo.items, isDue) || root.failed && slices.ContainsFunc(x.branches, isRunning)
	isTooLate := x.stop.phase >= phaseFailing || x.closed.Load()
	if !hasWork || isTooLate {
		return nil
	}
	if !x.decide(journal.OpRollback, true) {
		return nil
	}
	x.record(journal.OpRollback)

	x.cancelBranches(slices.DeleteFunc(slices.Clone(x.branches), func(b *branch) bool { return !isRunning(b) })...)
	x.await(func() bool { return x.undo.current == nil && !slices.ContainsFunc(x.branches, isRunning) })

	var incomplete error
	latest := self.latest // it names the operation that has failed
	for _, u := range slices.Backward(slices.Clone(x.undo.items)) {
		if isDue(u) && !x.settle(u, nil) {
			incomplete = newError(ErrUncertain, "the undo %s has not succeeded, so an action may remain", u.Name)
		}
	}
	self.latest = latest

	if incomplete != nil && !x.stop.hasBegun() {
		x.record("fail")
		x.withdrawUnstarted()
		x.stopWaits(phaseUnwinding, incomplete)
		x.stop.interruption = incomplete
	}
	return incomplete
}

// markRollback precedes each operation of an undo. Before the workflow has failed, the node cannot otherwise recognize one.
func (x *execution) markRollback() {
	if x.undo.current != nil && x.stop.phase != phaseCompensating {
		x.record(journal.OpUndo)
	}
}
