package sqlite

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"postrider/internal/retry"
)

// SuccessorTimeout is how long a transaction waits for the successors of its units, counted from its start.
const SuccessorTimeout = 10 * time.Millisecond

const (
	// rollbackPause follows a rollback that has wasted a successor's work. That work is then repeated in transactions of its
	// own, so it makes progress even if it has caused the rollback itself.
	rollbackPause = time.Second

	// Transactions that stay open can follow each other almost without a gap. So after waitPerGap, the writer leaves the
	// write lock free for longer than another process sleeps between its attempts.
	waitPerGap = 200 * time.Millisecond
	lockGap    = maxBusyDelay + time.Millisecond
)

// ErrLost means that the transaction of a Hold was not committed. Its row IDs and other numbers may be used again.
var ErrLost = errors.New("the transaction that started this work was rolled back")

// Hold keeps a transaction open for a successor: work that a unit starts before its commit, and whose own write can then
// share the fsync. Write still returns only after that fsync, and readers see nothing before it.
//
//	unit:       h := tx.Hold(); go successor(h)
//	successor:  compute, and then store.WriteAfter(ctx, h, unit)
//
// Until that write or Settle has succeeded, the successor must cause nothing outside the process, and the read pool may
// lack its rows. A nil Hold stands for a committed transaction.
//
// Unsynced commits with a later barrier would save as many fsyncs. But they write more pages, every reader and process
// would need the barrier, and a failed fsync could not be rolled back.
type Hold struct {
	of     *transaction
	ended  atomic.Bool // the writer need not wait for it
	joined bool        // only the writer accesses it
}

// transaction is one run of a group, from BEGIN to its outcome.
type transaction struct {
	mayStayOpen bool
	successors  []*Hold
	joins       int
	urgent      bool       // a unit has neither a Hold nor a predecessor, so nothing may delay its commit
	ready       time.Time  // when the first successor ended a chain
	settled     retry.Wake // signalled by Settle

	done      chan struct{} // closed at the outcome; nil without successors
	committed bool          // valid after done
}

// Hold returns nil if the successor must wait for the commit, as it must whenever a unit is repeated.
func (tx *Tx) Hold() *Hold {
	t := tx.current
	if t == nil || !t.mayStayOpen {
		return nil
	}

	if t.done == nil {
		t.done, t.settled = make(chan struct{}), retry.NewWake()
	}
	t.successors = append(t.successors, &Hold{of: t})
	return t.successors[len(t.successors)-1]
}

// Join returns ErrLost unless the transaction of h is this one or was committed. Use WriteAfter, which also settles h.
// Join is exported because it is part of the API of 0.4.0.
func (tx *Tx) Join(h *Hold) error {
	switch {
	case h == nil:
		return nil
	case h.of != tx.current && !h.Committed():
		return ErrLost
	}

	// A successor that has missed its transaction counts too. If it were urgent, it would make the successors of this
	// transaction miss theirs, and so on for as long as the load lasts. TestLateSuccessorEndsNoHold.
	if !h.joined {
		h.joined = true
		h.ended.Store(true)
		tx.current.joins++
	}
	return nil
}

// WriteAfter is Write for the successor of h. The unit joins the transaction of h if that is still open. If that
// transaction is lost, the unit changes nothing and the error is ErrLost. After any other result, h is committed.
func (s *Store) WriteAfter(ctx context.Context, h *Hold, unit Unit) error {
	if h == nil {
		return s.Write(ctx, unit)
	}

	err := s.Write(ctx, func(ctx context.Context, tx *Tx) error {
		if joined := tx.Join(h) == nil; !joined {
			return nil // an error would roll back the other units, and lose their successors too
		}
		return unit(ctx, tx)
	})
	if lost := h.Settle(); lost != nil {
		return lost
	}
	return err
}

// Settle lets the transaction commit without the successor, and waits for that as Write does. A successor needs it
// only before a read or an effect that no WriteAfter precedes. A unit must not call it.
func (h *Hold) Settle() error {
	if h == nil {
		return nil
	}

	h.ended.Store(true)
	h.of.settled.Signal()
	if <-h.of.done; !h.of.committed {
		return ErrLost
	}
	return nil
}

// Committed reports whether the transaction is durable by now.
func (h *Hold) Committed() bool {
	if h == nil {
		return true
	}

	return retry.Closed(h.of.done) && h.of.committed
}

// runInChain is runUnit, and notes whether the unit can wait for the successors of others.
func (w *writer) runInChain(t *transaction, r *request, savepoint bool) error {
	successors, joins := len(t.successors), t.joins
	err := w.runUnit(r, savepoint)

	switch {
	case len(t.successors) > successors || r.deferred:
	case t.joins == joins:
		t.urgent = true
	case t.ready.IsZero():
		t.ready = time.Now()
	}
	return err
}

// awaitSuccessor adds the next request to the group, if the transaction is worth keeping open for one. A chain that is complete
// waits for the others at most as long as a commit takes, which is all that they could save.
func (w *writer) awaitSuccessor(t *transaction, group []*request, start time.Time) []*request {
	if len(t.successors) == 0 || t.urgent || w.capacity <= 0 {
		return group
	}

	now := time.Now()
	left := SuccessorTimeout - now.Sub(start)
	if !t.ready.IsZero() {
		left = min(left, w.commitTook-now.Sub(t.ready))
	}
	timer := time.NewTimer(left)
	defer func() { timer.Stop(); w.waited += time.Since(now) }()

	for n := len(group); len(group) == n && slices.ContainsFunc(t.successors, func(h *Hold) bool { return !h.ended.Load() }); {
		select {
		case r := <-w.queue:
			group = w.addToGroup(group, r)
		case <-t.settled:
		case <-timer.C:
			return group
		case <-w.quit:
			return group
		}
	}
	return group
}

// endTransaction gives the successors the outcome, unless they have one.
func (w *writer) endTransaction(t *transaction, committed bool) {
	if len(t.successors) == 0 {
		return
	}
	if !committed {
		w.noSuccessorsUntil = time.Now().Add(rollbackPause)
	}
	t.successors, t.committed = nil, committed
	close(t.done)
}

// leaveGap lets other processes write; see waitPerGap.
func (w *writer) leaveGap() {
	if w.waited >= waitPerGap {
		w.waited = 0
		w.sleep(lockGap)
	}
}
