package durable

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"postrider/agent"
	"postrider/internal/record/journal"
)

// releaseTimeout is how long cleanup waits until a device's run has taken a release. That run may be paused.
const releaseTimeout = 10 * time.Second

// Cleanup calls f, in which all operations work even if the run or the branch has been cancelled, or is cancelled
// meanwhile. It suits a defer statement, and then does nothing unless the function really returns:
//
//	defer w.Cleanup(func() error {
//		kWh, err := readMeter.Call(w, station)
//		...
//	})
//
// If the run has stopped, its holds end first, but not its locks. The undo list waits for f, so give each wait a timeout.
//
// Cleanup returns the error of f. That error also fails the run when the workflow's function returns, because a defer
// statement would lose it. So handle in f the errors that the run can survive.
func (w *Workflow) Cleanup(f func() error) error {
	x := w.enter()
	b := x.running.Load()
	k := &block{outer: b.block, depth: 1}
	if k.outer != nil {
		k.depth += k.outer.depth
	}

	b.block = k
	defer x.leave(b, k)
	if !b.panicking {
		x.releaseHolds()
		x.await(func() bool { return x.ofKind(journal.OpRelease) == nil })
	}

	err := f()
	_, restarts := errors.AsType[*restartError](err)
	if !restarts && kindOf(err) != ErrCancelled { //nolint:errorlint // a sentinel
		x.stop.cleanupErr = cmp.Or(x.stop.cleanupErr, err)
	}
	return err
}

// block is a call of Cleanup. The branches that start in it belong to it until it ends.
type block struct {
	outer *block
	depth int
	ended bool
}

// level returns the depth of k, or of the nearest block around it, that has not ended. Outside all blocks, it is 0.
func (k *block) level() int {
	for ; k != nil; k = k.outer {
		if !k.ended {
			return k.depth
		}
	}
	return 0
}

// leave ends a block. A stop or a cancellation now applies to the branches that the block leaves behind.
func (x *execution) leave(b *branch, k *block) {
	b.block = k.outer
	k.ended = true
	if x.closed.Load() || x.failed() != nil {
		return
	}

	if x.stop.hasBegun() {
		x.stopWaits(x.stop.phase, x.stop.err)
	}
	x.withdrawCancelled()
}

func (op *operation) isCleanup() bool { return op.block.level() > 0 }

// refusalOf returns the error with which a new operation of b ends at once, or nil.
func (x *execution) refusalOf(b *branch) error {
	switch level := b.block.level(); {
	case level == 0:
		return cmp.Or(x.stop.err, b.cancelled)
	case level <= b.cancelledAt:
		return b.cancelled
	}
	return nil
}

// finalError returns the error with which the run fails. Nothing may hide an unknown outcome.
func (s *stopState) finalError(err error) error {
	if s.cleanupErr == nil {
		return err
	}
	if errors.Is(err, s.cleanupErr) || errors.Is(err, ErrUncertain) {
		return err
	}
	return s.cleanupErr
}

// hold is the run's latest hold on a device.
type hold struct {
	release agent.Command
	lock    bool
	block   *block
}

// noteHold replaces any earlier hold on the same device.
func (l *undoList) noteHold(h hold) {
	l.holds = slices.DeleteFunc(l.holds, func(earlier hold) bool { return earlier.release.Run == h.release.Run })
	l.holds = append(l.holds, h)
}

// releaseHolds ends the holds of a run that fails. The undo list releases them again, together with the locks. Each release
// is a question, so that cleanup can wait until the device has been commanded.
func (x *execution) releaseHolds() {
	if x.stop.phase < phaseUnwinding {
		return
	}

	x.undo.holds = slices.DeleteFunc(x.undo.holds, func(h hold) bool {
		op := &operation{Kind: journal.OpRelease, Name: h.release.Run, Compensation: true}
		if !x.decide(op.String(), !h.lock && h.block.level() == 0) {
			return false
		}

		op.ID = x.record(op.String())
		x.ops = append(x.ops, op)
		h.release.ID = askPrefix + op.ID
		x.command(h.release)
		x.noteReleased(h.release.Run)
		x.setTimer(op, releaseTimeout, "")
		return true
	})
}
