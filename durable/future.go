package durable

import (
	"errors"
	"slices"
	"strings"

	"postrider/internal/record"
)

// Future is the outcome of a branch that [Go] has started.
type Future[T any] struct {
	w     *Workflow
	b     *branch
	scope scope
	value T
}

// Go runs f as a branch of the workflow, and returns when f first waits. Branches take turns at their waits, so they
// share variables without locks. The error of one branch stops no other; [All] is for branches that fail together.
//
// When the workflow's function returns, the waits of its branches return [ErrCancelled]. So wait for each branch whose
// work must be done.
func Go[T any](w *Workflow, f func() (T, error)) *Future[T] {
	x := w.enter()
	future := &Future[T]{w: w}
	future.b = x.spawn(func(b *branch) {
		future.scope = scope{parent: b.scope, branch: b}
		b.scope = &future.scope
		future.value, b.err = f()
		if x.closed.Load() {
			return
		}

		x.endBranch(&future.scope)
		x.keepTake(&future.scope, future.value)
		if b.err != nil {
			x.futures = append(x.futures, b)
		}
	})
	return future
}

// Wait returns what the branch has returned.
func (f *Future[T]) Wait() (T, error) {
	x := f.w.enter()
	f.setLost(false)
	x.await(f.Done)

	f.b.waited = true
	if !x.inputs.markSeen(f.b) {
		var zero T
		return zero, newError(ErrCancelled, "the branch was cancelled")
	}
	return f.value, f.b.err
}

// Done reports whether the branch has returned.
func (f *Future[T]) Done() bool {
	if !f.b.done {
		return false
	}

	if t := f.b.take; t != nil && !t.returned {
		f.w.x.inputs.markSeen(f.b)
	}
	return true
}

func (f *Future[T]) setLost(lost bool) { f.scope.lost = lost }

// Cancel makes the waits of the branch, and of those that it has started, return [ErrCancelled]. A call that has not
// started is withdrawn, and a child is cancelled. A started call still returns its outcome, so use Wait to learn whether
// the branch has acted.
//
// If the branch then returns an error, the undos that it and its branches have registered are performed before it is done.
// So call Wait before a fallback.
//
// If the branch has only received an input and returned it, that input is unread again, unless Wait takes it first.
func (f *Future[T]) Cancel() {
	x := f.w.enter()
	f.scope.cancelled = true
	x.cancelBranches(f.b)
}

// First waits until one of the futures is done, and returns its index. The others continue.
func First(w *Workflow, futures ...interface{ Done() bool }) (index int) {
	setLost := func(isLost func(i int) bool) {
		for i, f := range futures {
			if own, ok := f.(interface{ setLost(bool) }); ok {
				own.setLost(isLost(i))
			}
		}
	}

	setLost(func(int) bool { return false })
	w.enter().await(func() bool {
		// The method expression interface{ Done() bool }.Done would crash go vet, which go test runs in each app.
		index = slices.IndexFunc(futures, func(f interface{ Done() bool }) bool { return f.Done() })
		return index >= 0
	})
	setLost(func(i int) bool { return i != index })
	return index
}

// All runs each function as a branch, as [Go] does, and waits until all have returned. The first error cancels the other
// branches, so none of their calls can be approved any more. Unlike after [Future.Cancel], their undos stay on the list. All
// returns that error, unless a later one is [ErrUncertain].
//
// If the run's journal, which holds 5,000 entries, has no room for the results, the run pauses before any call is made.
func All(w *Workflow, branches ...func() error) (failure error) {
	x := w.enter()
	var started []*branch
	var failed *branch
	for _, f := range branches {
		if failure != nil {
			break
		}

		started = append(started, x.spawn(func(b *branch) {
			b.err = f()
			if failure == nil || errors.Is(b.err, ErrUncertain) {
				failure, failed = b.err, b
			}
		}))
	}

	pending := started
	ended := func() bool {
		for len(pending) > 0 && pending[0].done {
			pending = pending[1:]
		}
		return len(pending) == 0
	}
	x.await(func() bool { return failure != nil || ended() })
	if failure != nil {
		w.enter().cancelBranches(started...)
		x.failedInAll = append(x.failedInAll, failed)
	}
	x.await(ended)
	x.failedInAll = slices.DeleteFunc(x.failedInAll, func(b *branch) bool { return b == failed })
	return failure
}

// maxErrorText limits the text of a pending failure or of an exception in the state, in bytes.
const maxErrorText = 500

// pendingFailure describes an error that the code has not seen: All keeps it back, or no Wait has taken it yet. Only the
// summary is published.
func (x *execution) pendingFailure() (text, summary string) {
	if x.stop.hasBegun() {
		return "", ""
	}

	for _, b := range slices.Concat(x.failedInAll, x.futures) {
		if b.waited || kindOf(b.err) == ErrCancelled { //nolint:errorlint // a sentinel
			continue
		}

		a, isWhole := publicForm(b.err)
		if !isWhole {
			a.Error = privateText(b.err)
		}
		if !strings.Contains(a.Error, b.latest) {
			a.Error = b.latest + ": " + a.Error
		}
		return record.Shorten(a.Error, maxErrorText), strings.TrimPrefix(b.latest+": "+typeOf(b.err)+" at "+lineOf(b.site[:]), ": ")
	}
	return "", ""
}
