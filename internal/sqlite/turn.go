package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"
)

// TurnLimit is how long an app's transaction may have the write connection.
const TurnLimit = time.Second

var (
	// ErrTooSlow means that an app's transaction has reached TurnLimit. Nothing was changed.
	ErrTooSlow = fmt.Errorf("the transaction was rolled back, because it took longer than %s; "+
		"it must not wait for the network, or write through the node", TurnLimit)
	// ErrRolledBack means that an app's transaction was lost with its group, and could not be repeated. Nothing was changed.
	ErrRolledBack = errors.New("the transaction was rolled back, because a commit that it shared has failed")

	errInside = errors.New("a write within a transaction must use that transaction, and not the node")
)

// Turn is an app's transaction: a unit that lends the write connection to the app's goroutine, and waits. The writer runs
// none of the app's code, so it can take the connection back from code that is stuck. A turn has a savepoint, and shares
// the fsync of its group.
//
// The app's code runs once. If the group has to be rerun, the writer repeats the turn's statements instead. As long as each
// has the same result as before, the code would have done the same.
type Turn struct {
	// SQL executes the app's statements; see turn_driver.go.
	SQL *sql.Tx

	store   *Store
	reserve Reserve
	ctx     context.Context
	cancel  context.CancelCauseFunc

	request  *request
	lent     chan struct{} // closed when the app has the connection
	returned chan struct{} // closed when the app has set last

	// Only the writer uses these.
	hasRun bool
	fatal  error // why the turn cannot be repeated

	// Only the app's goroutine writes these.
	last       Unit
	hasEnded   bool
	hasOutcome bool // Commit must not submit the turn again

	mu      sync.Mutex // held during each use of the connection
	tx      *Tx        // nil unless the connection is lent
	err     error      // why the turn cannot commit
	repeats []repeat
}

// repeat performs a statement or a unit of a turn again, and reports whether the result is the same.
type repeat func(tx *Tx) (same bool)

// turnKey is the context key of the *Turn whose function has the context.
type turnKey struct{}

// Begin waits for a turn. The caller must call Commit or Rollback.
func Begin(ctx context.Context, s *Store, reserve Reserve) (*Turn, error) {
	if err := s.checkWrite(ctx); err != nil {
		return nil, err
	}

	t := &Turn{store: s, reserve: reserve, lent: make(chan struct{}), returned: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancelCause(context.WithValue(ctx, turnKey{}, t))

	var err error
	if t.SQL, err = s.turns.BeginTx(context.WithoutCancel(t.ctx), nil); err != nil { // only Close makes it fail
		t.cancel(nil)
		return nil, ErrClosed
	}

	s.priority.enter()
	if err := t.awaitConnection(ctx); err != nil {
		t.release()
		return nil, asDiskFull(err)
	}
	return t, nil
}

func (t *Turn) awaitConnection(ctx context.Context) error {
	w := t.store.writer
	t.request = t.newRequest()
	if err := w.enqueue(ctx, t.request); err != nil {
		return err
	}

	for cancelled := ctx.Done(); ; cancelled = nil {
		select {
		case <-t.lent:
			return nil
		case err := <-t.request.done:
			return err
		case <-w.done:
			return ErrClosed
		case <-cancelled:
			if t.request.state.CompareAndSwap(requestQueued, requestCancelled) {
				return context.Cause(ctx)
			}
		}
	}
}

func (t *Turn) newRequest() *request {
	return &request{unit: t.serve, turn: true, queued: time.Now(), done: make(chan error, 1)}
}

// Context returns the context for the app's code, which ends with the turn. A write of the store with that context fails
// the turn at once. It would otherwise wait for TurnLimit, and then commit without the turn.
func (t *Turn) Context() context.Context { return t.ctx }

// checkWrite returns the error for a write that cannot be queued.
func (s *Store) checkWrite(ctx context.Context) error {
	if s.writer == nil {
		return fmt.Errorf("write %s: database is open read-only", s.path)
	}

	t, _ := ctx.Value(turnKey{}).(*Turn)
	if t != nil && t.store == s && t.ctx.Err() == nil {
		return t.Fail(errInside)
	}
	return nil
}

// Fail keeps the turn from committing, and returns the first reason for that.
func (t *Turn) Fail(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.tx == nil {
		return cmp.Or(t.err, err)
	}
	t.err = cmp.Or(t.err, err)
	return t.err
}

// Err returns the reason for which the turn has failed while the app had the connection, or nil.
func (t *Turn) Err() error { return t.Fail(nil) }

// use calls f while the turn has the connection.
func (t *Turn) use(f func(tx *Tx) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.err != nil {
		return t.err
	}
	if t.tx == nil {
		return sql.ErrTxDone
	}
	return f(t.tx)
}

// Do runs one of the node's units within the turn. If that fails, so does the turn. Like any unit, it may run again.
func (t *Turn) Do(_ context.Context, unit Unit) error {
	run := func(tx *Tx) error {
		defer tx.handle.setLastRowID(tx.handle.lastRowID()) // the app's next statement may read it
		defer tx.endUnit()

		err := cmp.Or(callUnit(context.Background(), unit, tx), tx.abortErr)
		if tx.handle.interrupted.Load() {
			tx.abortErr = nil // the store has not failed
			return ErrTooSlow
		}
		return err
	}

	return t.use(func(tx *Tx) error {
		err := run(tx)
		t.repeats = append(t.repeats, func(tx *Tx) bool { return sameError(run(tx), err) })
		t.err = asDiskFull(err)
		return t.err
	})
}

func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return a.Error() == b.Error()
}

// Check returns the error that Commit would return for the app's statements so far.
func (t *Turn) Check() error { return t.use(checkDeferredKeys) }

// checkDeferredKeys finds a violation that would otherwise fail the COMMIT of the whole group.
func checkDeferredKeys(tx *Tx) error {
	if tx.handle.violatesDeferredKey() {
		return constraintError{errors.New("constraint failed: a deferred FOREIGN KEY has no parent row")}
	}
	return nil
}

// Commit ends the turn with a last unit, and then waits as Write does. If that unit has failed, Commit may be called again
// with another one.
func (t *Turn) Commit(ctx context.Context, last Unit) (err error) {
	if t.hasOutcome {
		return sql.ErrTxDone
	}

	t.last = last
	if t.hasEnded {
		err = t.store.writer.submit(context.WithoutCancel(ctx), t.newRequest())
	} else {
		t.hasEnded = true
		close(t.returned)
		err = t.store.writer.await(t.request)
		t.release()
	}

	t.hasOutcome = err == nil || errors.Is(err, ErrCommitUnknown)
	return asDiskFull(err)
}

// Rollback ends the turn without changes, unless it has ended. It waits for the turn's group, because the app may have read
// the changes of other units. It returns nil if what the app has read is durable, and if the turn had not failed.
func (t *Turn) Rollback() error {
	if t.hasEnded {
		return nil
	}

	err := t.Commit(context.Background(), nil)
	t.hasOutcome = true
	if errors.Is(err, errWithdrawn) {
		return nil
	}
	return err
}

var errWithdrawn = errors.New("the transaction was rolled back")

// release frees what Begin has taken.
func (t *Turn) release() {
	t.cancel(sql.ErrTxDone)
	_ = t.SQL.Rollback() // this only returns the handle to its pool
	t.store.priority.leave()
}

// serve is the turn's unit.
func (t *Turn) serve(ctx context.Context, tx *Tx) error {
	if t.fatal != nil {
		return t.fatal
	}
	if err := tx.installGuard(); err != nil {
		return err
	}
	room, err := t.store.writer.beginRoomCheck(ctx, t.reserve)
	if err != nil {
		return err
	}

	tx.handle.setLastRowID(0)
	if t.hasRun {
		err = t.repeat(tx)
	} else {
		t.hasRun = true
		err = t.lend(tx)
	}

	mayRepeat := tx.handle.inTransaction() && !errors.Is(err, ErrTooSlow)
	if !mayRepeat {
		t.fatal = cmp.Or(err, ErrRolledBack)
		return t.fatal
	}
	if err != nil {
		return err
	}
	if t.last == nil {
		return errWithdrawn
	}

	if err := checkDeferredKeys(tx); err != nil {
		return err
	}
	if err := t.store.writer.endRoomCheck(ctx, room); err != nil {
		return err
	}
	return t.last(ctx, tx)
}

// lend gives the app the connection until it ends the turn, or until TurnLimit.
func (t *Turn) lend(tx *Tx) error {
	t.mu.Lock()
	t.tx = tx
	t.mu.Unlock()
	close(t.lent)

	stop := tx.handle.interruptAfter(TurnLimit, func() { t.cancel(ErrTooSlow) })
	select {
	case <-t.returned:
	case <-tx.handle.expired:
	}

	t.mu.Lock() // waits for the statement in flight
	defer t.mu.Unlock()
	t.tx = nil
	if expired := stop(); expired {
		t.err = ErrTooSlow
	}
	return t.err
}

// repeat performs the turn's statements again.
func (t *Turn) repeat(tx *Tx) error {
	stop := tx.handle.interruptAfter(TurnLimit, func() {})
	same := true
	for i := 0; same && i < len(t.repeats); i++ {
		same = t.repeats[i](tx) && tx.handle.inTransaction()
	}

	expired := stop()
	switch {
	case expired:
		return ErrTooSlow
	case tx.abortErr != nil:
		return tx.abortErr
	case !same:
		return ErrRolledBack
	}
	return t.err
}
