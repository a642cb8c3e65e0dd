package sqlite

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	lib "modernc.org/sqlite/lib"
)

// commit runs a group in one transaction. Units seldom fail, and savepoints cost a fifth of a small unit: SQLite keeps a
// copy of each page that changes. So a group runs without them first; when a unit fails, all is undone and runs again, each
// unit in a savepoint of its own. When one takes the whole transaction with it (a full disk, an I/O error), all run again
// one by one: also those it had refused, since they may have met rows of a neighbour that are gone now, and the culprit,
// since perhaps only the neighbours' rows left no room for it.
//
// What comes while a group runs for the first time joins it. Else callers who come back as soon as they are answered would
// fall into two halves that take turns, with an fsync each.
func (w *writer) commit(group []*request, savepoints bool) {
	if len(group) == 0 {
		return
	}
	start := time.Now()
	seq, err := w.begin()
	if err != nil {
		if !errors.Is(err, ErrClosed) {
			w.fail(err)
		}
		answer(group, err)
		return
	}
	refused := map[*request]error{}
	for i := 0; i < len(group); i++ {
		r := group[i]
		err := w.run(r, savepoints)
		if err != nil || w.tx.failed {
			w.places = 0
		}
		if i == len(group)-1 {
			if group = w.gather(group); i < len(group)-1 {
				if _, serr := w.stamp(0); serr != nil { // no unit is given a time from before it came
					err = &goneError{serr}
				}
			}
		}
		var gone *goneError
		switch {
		// Also for a statement whose failure the unit kept to itself: only a savepoint's end tells whether all else of the
		// transaction is still there.
		case !savepoints && len(group) > 1 && (err != nil || w.tx.failed) && w.tx.gone == nil:
			w.abort()
			w.places = 0
			w.commit(group, true)
			return
		case errors.As(err, &gone):
			if w.tx.gone != nil {
				w.fail(gone.err)
			}
			w.abort()
			w.alone(group, gone.err)
			return
		case err != nil:
			refused[r] = err
		}
	}
	if len(refused) == len(group) {
		w.abort()
	} else if err := w.finish(); err != nil {
		err = fmt.Errorf("commit: %w", err)
		w.fail(err)
		if known(err) {
			w.abort()
			w.alone(group, err)
			return
		}
		in, rerr := w.resolve(seq, err)
		if rerr != nil {
			answer(group, fmt.Errorf("%w: %w", rerr, err))
			return
		}
		if !in {
			answer(group, err)
			return
		}
	}
	if len(refused) < len(group) {
		w.broken.Store(nil)
	}
	w.duration.Observe(time.Since(start).Seconds())
	w.units.Observe(float64(len(group)))
	for _, r := range group {
		r.done <- refused[r]
	}
}

// alone runs the units of a group that went down with err one by one; a unit that was alone has had its turn.
func (w *writer) alone(group []*request, err error) {
	w.places = 0
	if len(group) == 1 {
		group[0].done <- err
		return
	}
	for i := range group {
		w.commit(group[i:i+1], false)
	}
}

func answer(group []*request, err error) {
	for _, r := range group {
		r.done <- err
	}
}

// begin opens the transaction, retrying by itself while another process writes, and sets what every transaction sets.
func (w *writer) begin() (seq int64, err error) {
	if err := w.o.fault("begin"); err != nil {
		return 0, fmt.Errorf("begin: %w", err)
	}
	deadline := time.Now().Add(w.o.BusyTimeout)
	pause := 200 * time.Microsecond
	for replaced := false; ; {
		if err = w.control("BEGIN IMMEDIATE"); err == nil {
			break
		}
		if code(err)&0xff != lib.SQLITE_BUSY {
			if replaced {
				return 0, fmt.Errorf("begin: %w", err)
			}
			if rerr := w.replace(); rerr != nil {
				return 0, fmt.Errorf("begin: %w", errors.Join(err, rerr))
			}
			replaced = true
			continue
		}
		if time.Now().After(deadline) {
			return 0, ErrBusy
		}
		if wait(w.quit, pause) != nil {
			return 0, ErrClosed
		}
		pause = min(pause*5/4, 2*time.Millisecond)
	}
	w.tx.gone, w.tx.failed = nil, false
	if seq, err = w.stamp(1); err != nil {
		w.abort()
		return 0, fmt.Errorf("begin: %w", err)
	}
	return seq, nil
}

// stamp gives the transaction the present times, this writer's name, and with more = 1 its number, which it returns. The number of
// another writer's last transaction is put aside for that one, who may not know yet that it is in (settle).
func (w *writer) stamp(more int64) (seq int64, err error) {
	ctx := context.Background()
	w.tx.before = nil
	defer func() { w.tx.before = w.o.BeforeStatement }()
	wall, up := w.clock.read()
	// Mostly the last transaction was this writer's own, and nothing need be read.
	now := w.last.at(wall, up)
	set := func(read bool) (bool, error) {
		n, _, err := w.tx.Exec(ctx, `UPDATE meta SET writer = ?, commit_seq = ?, boot = ?, up_us = ?, wall_us = ?, clock_us = ?, steady_us = ?,
			skip_us = skip_us + max(0, ? - steady_us - 86400000000) WHERE id = 1 AND (? OR writer = ? AND commit_seq = ? AND clock_us = ?)`,
			w.id, w.seq+more, w.clock.Boot, up, wall, now.recorded, now.steady, now.steady, read, w.id, w.seq, w.last.recorded)
		return n == 1, err
	}
	own, err := set(false)
	if err == nil && !own {
		err = w.tx.Get(ctx, "SELECT commit_seq, "+recordedNow+", "+steadyNow+" FROM meta WHERE id = 1", []any{w.clock.Boot, wall, up},
			&w.seq, &now.recorded, &now.steady)
		if err == nil {
			_, _, err = w.tx.Exec(ctx, `INSERT OR REPLACE INTO writer (id, commit_seq, at_us)
				SELECT writer, commit_seq, clock_us FROM meta WHERE id = 1 AND writer <> '' AND writer <> ?`, w.id)
		}
		if err == nil {
			_, err = set(true)
		}
	}
	if err != nil {
		return 0, err
	}
	w.seq, w.last = w.seq+more, now
	w.clock.saw(now)
	w.tx.NowUS, w.tx.SteadyUS, w.tx.WallUS = now.recorded, now.steady, wall
	return w.seq, nil
}

// finish is the COMMIT.
func (w *writer) finish() error {
	if err := w.o.fault("commit"); err != nil {
		return err
	}
	if err := w.control("COMMIT"); err != nil {
		return err
	}
	return w.o.fault("committed")
}

// goneError: the unit's failure ended the whole transaction.
type goneError struct{ err error }

func (e *goneError) Error() string { return e.err.Error() }

// run runs one unit; without a savepoint of its own its failure is that of the transaction.
func (w *writer) run(r *request, savepoint bool) error {
	if savepoint {
		if err := w.control("SAVEPOINT unit"); err != nil {
			return &goneError{fmt.Errorf("savepoint: %w", err)}
		}
	}
	err := call(context.Background(), r.unit, w.tx)
	w.tx.endUnit()
	if gone := w.tx.gone; gone != nil && err == nil { // the unit kept it to itself
		err = gone
	}
	if err != nil && (!savepoint || w.tx.gone != nil) {
		return &goneError{err}
	}
	if !savepoint {
		return nil
	}
	if err == nil {
		if err := w.control("RELEASE unit"); err != nil {
			return &goneError{fmt.Errorf("release: %w", err)}
		}
		return nil
	}
	if rerr := w.control("ROLLBACK TO unit"); rerr != nil {
		return &goneError{err}
	}
	if rerr := w.control("RELEASE unit"); rerr != nil {
		return &goneError{err}
	}
	return err
}

// call turns a unit's panic into its error: one caller's bug must not end the process.
func call(ctx context.Context, unit Unit, tx *Tx) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic in a write: %v\n%s", p, debug.Stack())
		}
	}()
	return unit(ctx, tx)
}

// control runs a statement of the writer itself.
func (w *writer) control(statement string) error {
	_, err := w.tx.exec(context.Background(), statement, nil)
	return err
}

// abort rolls back; a connection that cannot is replaced.
func (w *writer) abort() {
	if w.control("ROLLBACK") == nil {
		return
	}
	// After SQLITE_FULL or SQLITE_IOERR no transaction may be active; a new BEGIN tells whether the connection is good.
	if w.control("BEGIN") == nil && w.control("ROLLBACK") == nil {
		return
	}
	if err := w.replace(); err != nil { // the next begin tries again
		w.log.Error("database cannot be reopened", "err", err)
	}
}
