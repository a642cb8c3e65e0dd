package sqlite

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	lib "modernc.org/sqlite/lib"
)

// inherit makes durable what an earlier process left. For one that was killed inside its fsync the first commit is
// enough. After an fsync that failed it is not: the kernel holds those pages of the WAL as clean, no later fsync writes
// them, and whatever is appended behind them is lost with them at a power cut. So the WAL is copied to the main file and
// emptied. (Left open: a power cut during that very copy.)
//
// Only the first one to open a file takes such frames for good; a process that comes later uses the living index, where
// every frame was fsynced or already copied by the first. So it costs a short command beside a busy node a moment, not
// its life, and a reader in the way is no reason to fail.
func (w *writer) inherit(ctx context.Context) error {
	for deadline := time.Now().Add(100 * time.Millisecond); ; {
		err := w.checkpoint(ctx)
		if code(err)&0xff == lib.SQLITE_FULL {
			w.log.Warn("the disk is too full to empty the WAL", "err", err)
			return nil // else nobody could open the file to make room
		}
		if !errors.Is(err, errInUse) {
			return err
		}
		if time.Now().After(deadline) {
			w.log.Debug("the WAL is in use by another process and stays")
			return nil
		}
		if err := wait(ctx.Done(), time.Millisecond); err != nil {
			return context.Cause(ctx)
		}
	}
}

// known reports whether a COMMIT that failed with err is surely not in: SQLite found no room for the last frame, which
// would have made it one, or did not even begin. Everything else may have come after that frame.
func known(err error) bool {
	switch code(err) & 0xff {
	case lib.SQLITE_FULL, lib.SQLITE_BUSY, lib.SQLITE_CONSTRAINT:
		return true
	}
	return false
}

// resolve finds out whether the transaction numbered seq is in, after its COMMIT failed with cause. Until it can tell,
// nobody is answered.
func (w *writer) resolve(seq int64, cause error) (in bool, err error) {
	w.log.Error("fate of a commit is unknown; nothing is answered until it is", "err", cause)
	id, logged := w.id, time.Now()
	for pause := time.Millisecond; ; pause = min(pause*2, 2*time.Second) {
		if in, err = w.settle(id, seq); err == nil {
			w.log.Info("fate of the commit is known", "committed", in)
			return in, nil
		}
		if time.Since(logged) > time.Minute {
			w.log.Error("fate of a commit is still unknown", "err", err)
			logged = time.Now()
		}
		if wait(w.quit, pause) != nil {
			return false, ErrUnknown
		}
	}
}

// settle reads whether the writer called id has committed seq, and makes that answer final. If it is in, some of its
// frames may never have reached the disk although the kernel holds their pages as clean: they are copied to the main
// file, which waits for readers. If it is not, they may stand behind the end of the WAL and would come back if this
// process died: the next commit overwrites them, so one is made before anybody is answered. It has another name, for
// else its own failure could be read as a success of seq.
func (w *writer) settle(id string, seq int64) (in bool, err error) {
	if err := w.replace(); err != nil {
		return false, err
	}
	ctx := context.Background()
	var last int64
	err = w.conn.QueryRowContext(ctx, "SELECT coalesce((SELECT commit_seq FROM meta WHERE writer = ?1), (SELECT commit_seq FROM writer WHERE id = ?1), 0)", id).Scan(&last)
	if err != nil {
		return false, err
	}
	in = last >= seq
	if in {
		if err := w.checkpoint(ctx); err != nil {
			return false, err
		}
	}
	w.id = rand.Text()
	if _, err := w.begin(); err != nil {
		return false, err
	}
	return in, w.finish()
}

// first is a process's first unit. Rows of writers gone for long are swept; one whose COMMIT is in doubt is never behind
// by both.
func (w *writer) first(ctx context.Context, tx *Tx) error {
	_, _, err := tx.Exec(ctx, "DELETE FROM writer WHERE at_us < ? AND commit_seq < (SELECT commit_seq - 1000 FROM meta WHERE id = 1)",
		tx.WallUS-(24*time.Hour).Microseconds())
	return err
}
