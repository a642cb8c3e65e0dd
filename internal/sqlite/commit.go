package sqlite

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	lib "modernc.org/sqlite/lib"
)

// commitGroup runs a group in one transaction. Units seldom fail, and a savepoint adds a fifth to the cost of a small
// unit, because SQLite copies each page that changes. So the group first runs without savepoints. If a unit fails, the
// group is rolled back and rerun with one savepoint per unit. An app's transaction often ends in a rollback, and cannot
// always be repeated, so there are savepoints from a group's first Turn on.
//
// If a unit aborts the whole transaction (a full disk, an I/O error), every unit is retried separately. That includes
// units that had failed, since they may have conflicted with rows that are now rolled back, and the unit that caused the
// abort, since it may fit without the other units' rows.
//
// Requests that arrive during the first run join the group. Otherwise callers that write again immediately would split
// into two alternating groups, with an fsync each. The first run also waits briefly for them; see gather.go.
func (w *writer) commitGroup(group []*request, savepoints bool) {
	if len(group) == 0 {
		return
	}
	start := time.Now()
	seq, err := w.begin()
	if err != nil {
		if !errors.Is(err, ErrClosed) {
			w.recordFailure(err)
		}
		failGroup(group, err)
		return
	}

	unitErrs := map[*request]error{}
	timed := start // the transaction's times are at least this late
	for i := 0; i < len(group); i++ {
		r := group[i]
		savepoints = savepoints || r.turn
		err := w.runUnit(r, savepoints)

		var aborted *abortedError
		isRollback := r.turn && !errors.As(err, &aborted)
		if err != nil && !isRollback || w.tx.stmtFailed && !r.turn {
			w.capacity = 0
		}
		if i == len(group)-1 {
			group = w.extendGroup(group, start)
			if slices.ContainsFunc(group[i+1:], func(r *request) bool { return r.mayBeNewerThan(timed) }) {
				timed = time.Now()
				if _, serr := w.updateMeta(0); serr != nil { // a unit's times must not predate its submission
					err = &abortedError{serr}
				}
			}
		}
		switch {
		// This case includes a failed statement whose error the unit ignored. The failure may have rolled back the whole
		// transaction, and only releasing a savepoint reveals that.
		case !savepoints && len(group) > 1 && (err != nil || w.tx.stmtFailed) && w.tx.abortErr == nil:
			w.rollback()
			w.capacity = 0
			w.commitGroup(group, true)
			return
		case errors.As(err, &aborted):
			if w.tx.abortErr != nil {
				w.recordFailure(aborted.err)
			}
			w.rollback()
			w.retrySeparately(group, aborted.err)
			return
		case err != nil:
			unitErrs[r] = err
		}
	}
	clock := w.tx.clock // resolveCommit replaces the connection
	if len(unitErrs) == len(group) {
		w.rollback()
	} else if err := w.commit(); err != nil {
		err = fmt.Errorf("commit: %w", err)
		w.recordFailure(err)
		if definitelyNotCommitted(err) {
			w.rollback()
			w.retrySeparately(group, err)
			return
		}
		committed, rerr := w.resolveCommit(seq, err)
		if rerr != nil {
			failGroup(group, fmt.Errorf("%w: %w", rerr, err))
			return
		}
		if !committed {
			failGroup(group, err)
			return
		}
	}
	if len(unitErrs) < len(group) {
		w.lastFailure.Store(nil)
		w.publishClock(clock)
		w.changes.committed(seq)
	}
	w.duration.Observe(time.Since(start).Seconds())
	w.units.Observe(float64(len(group)))
	w.noteRelease(group)
	for _, r := range group {
		for i := 0; i < len(r.afterCommit) && unitErrs[r] == nil; i++ {
			r.afterCommit[i]()
		}
	}
	for _, r := range group {
		r.done <- unitErrs[r]
	}
}

// retrySeparately reruns each unit of a group that failed with err in its own transaction. A group of one unit is
// retried only on a full disk, and only once.
func (w *writer) retrySeparately(group []*request, err error) {
	w.capacity = 0
	if r := group[0]; len(group) == 1 {
		if r.madeRoom || resultCode(err)&0xff != lib.SQLITE_FULL {
			r.done <- err
			return
		}
		r.madeRoom = true
		w.makeRoom()
	}
	for i := range group {
		w.commitGroup(group[i:i+1], false)
	}
}

func failGroup(group []*request, err error) {
	for _, r := range group {
		r.done <- err
	}
}

// maxBusyDelay limits the time between attempts to get the write lock.
const maxBusyDelay = 2 * time.Millisecond

// begin starts a transaction, updates meta, and returns the commit sequence number. While another process holds the write
// lock, begin retries until the busy timeout expires.
func (w *writer) begin() (seq int64, err error) {
	if err := w.o.fault("begin"); err != nil {
		return 0, fmt.Errorf("begin: %w", err)
	}

	deadline := time.Now().Add(w.o.BusyTimeout)
	delay := 200 * time.Microsecond
	for replaced := false; ; {
		if err = w.exec("BEGIN IMMEDIATE"); err == nil {
			break
		}
		if resultCode(err)&0xff != lib.SQLITE_BUSY {
			if replaced {
				return 0, fmt.Errorf("begin: %w", err)
			}
			if rerr := w.reconnect(); rerr != nil {
				return 0, fmt.Errorf("begin: %w", errors.Join(err, rerr))
			}
			replaced = true
			continue
		}

		if time.Now().After(deadline) {
			return 0, ErrBusy
		}
		if !w.sleep(delay) {
			return 0, ErrClosed
		}
		delay = min(delay*5/4, maxBusyDelay)
	}

	w.tx.abortErr, w.tx.stmtFailed = nil, false
	w.tx.Memo = nil
	unrevisable := w.unrevisable
	if seq, err = w.updateMeta(1); err != nil {
		w.rollback()
		if w.unrevisable != unrevisable {
			return w.begin()
		}
		return 0, fmt.Errorf("begin: %w", err)
	}
	return seq, nil
}

// updateMeta stores the current times and this writer's ID in meta, adds more (0 or 1) to the commit sequence number, and
// returns that number. If another writer made the last transaction, its number is saved in table writer, because that
// writer may not yet know that it committed (tryResolveCommit).
func (w *writer) updateMeta(more int64) (seq int64, err error) {
	ctx := context.Background()
	w.tx.beforeStatement = nil
	defer func() { w.tx.beforeStatement = w.o.BeforeStatement }()

	var now clockState
	var shiftUS int64
	last := w.tx.clock
	set := func(read bool) (bool, error) {
		now, shiftUS = w.clock.next(last)
		n, _, err := w.tx.Exec(ctx, `UPDATE meta SET writer = ?, commit_seq = ?, boot = ?, up_us = ?, wall_us = ?, clock_us = ?, steady_us = ?,
			skip_us = skip_us + max(0, ? - steady_us - 86400000000) WHERE id = 1 AND (? OR writer = ? AND commit_seq = ? AND clock_us = ?)`,
			w.id, w.seq+more, now.boot, now.up, now.wall(), now.recorded, now.steady, now.steady, read, w.id, w.seq, last.recorded)
		return n == 1, err
	}

	// Usually this writer made the previous transaction, so meta can be updated without reading it first.
	own := false
	if w.tx.clockCurrent {
		own, err = set(false)
	}
	if err == nil && !own {
		last, w.seq, err = w.clock.stored(ctx, w.tx, w.clock.committed.revisions) // only this goroutine changes them
		if err == nil {
			_, _, err = w.tx.Exec(ctx, `INSERT OR REPLACE INTO writer (id, commit_seq, at_us)
				SELECT writer, commit_seq, clock_us FROM meta WHERE id = 1 AND writer <> '' AND writer <> ?`, w.id)
		}
		if err == nil {
			_, err = set(true)
		}
	}

	w.tx.clock, w.tx.NowUS, w.tx.SteadyUS, w.tx.WallUS = now, now.recorded, now.steady, now.wall()
	if err == nil && now.estimate != last.estimate {
		err = w.storeEstimate(ctx, last, shiftUS)
	}
	if w.tx.clockCurrent = err == nil; err != nil {
		return 0, err
	}

	w.seq += more
	w.clock.update(now.timestamps)
	return w.seq, nil
}

// commit runs COMMIT.
func (w *writer) commit() error {
	start := time.Now()
	if err := w.o.fault("commit"); err != nil {
		return err
	}

	if err := w.walBuffer.during(func() error { return w.exec("COMMIT") }); err != nil {
		return err
	}
	w.gathering.noteCommit(time.Since(start))
	return w.o.fault("committed")
}

// abortedError wraps a unit's error that ended the whole transaction.
type abortedError struct{ err error }

func (e *abortedError) Error() string { return e.err.Error() }

// runUnit runs one unit. Without a savepoint, a failure of the unit aborts the whole transaction.
func (w *writer) runUnit(r *request, savepoint bool) error {
	if savepoint {
		if err := w.exec("SAVEPOINT unit"); err != nil {
			return &abortedError{fmt.Errorf("savepoint: %w", err)}
		}
	}

	if r.turn {
		defer w.noteTurn(time.Now())
	}
	err := callUnit(context.Background(), r.unit, w.tx)
	r.afterCommit, w.tx.afterCommit = w.tx.afterCommit, nil
	w.tx.endUnit()
	if aborted := w.tx.abortErr; aborted != nil && err == nil { // the unit ignored the error
		err = aborted
	}
	if err != nil || !r.turn {
		w.tx.Memo = nil
	}

	// After it has met a malformed page, SQLite fails every write of the transaction, including those of other units.
	if err != nil && (!savepoint || w.tx.abortErr != nil || IsDamage(err)) {
		return &abortedError{err}
	}
	if !savepoint {
		return nil
	}

	if err == nil {
		if err := w.exec("RELEASE unit"); err != nil {
			return &abortedError{fmt.Errorf("release: %w", err)}
		}
		return nil
	}

	if rerr := w.exec("ROLLBACK TO unit"); rerr != nil {
		return &abortedError{err}
	}
	if rerr := w.exec("RELEASE unit"); rerr != nil {
		return &abortedError{err}
	}
	return err
}

// callUnit runs a unit and converts a panic into an error, so that one caller's bug cannot crash the process.
func callUnit(ctx context.Context, unit Unit, tx *Tx) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic in a write: %v\n%s", p, debug.Stack())
		}
	}()
	return unit(ctx, tx)
}

// exec runs one of the writer's own statements, such as BEGIN.
func (w *writer) exec(statement string) error {
	_, err := w.tx.exec(context.Background(), statement, nil)
	return err
}

// rollback rolls the transaction back, and reconnects if that is impossible.
func (w *writer) rollback() {
	if w.exec("ROLLBACK") == nil {
		return
	}
	// SQLITE_FULL or SQLITE_IOERR may already have ended the transaction. A new BEGIN shows whether the connection still works.
	if w.exec("BEGIN") == nil && w.exec("ROLLBACK") == nil {
		return
	}
	if err := w.reconnect(); err != nil { // the next begin retries
		w.log.Error("cannot reopen the database", "err", err)
	}
}
