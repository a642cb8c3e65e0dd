package sqlite

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	lib "modernc.org/sqlite/lib"
)

// ErrUnfinished: a restore was killed at the moment when neither the old nor the new database had the name.
var ErrUnfinished = errors.New("a restore did not come to its end")

// ErrOtherNode: the database is not that of the node which was meant.
var ErrOtherNode = errors.New("the database of another node")

// ErrBackup: what is wrong is so with the file to restore from, not with the database that it is to replace.
var ErrBackup = errors.New("read the backup")

// RestoreOptions of Restore; the zero value works.
type RestoreOptions struct {
	Logger *slog.Logger
	// LookUpEpoch asks others which epoch of the node they have seen; nil: nobody is asked.
	LookUpEpoch func(ctx context.Context, node string) (epoch int64, err error)

	fault func(point string) error // as in Options
}

// Restored says what Restore did.
type Restored struct {
	Node        string
	Epoch       int64  // that begins
	BackupEpoch int64  // of the backup
	OldPath     string // where the database is that was there before; "": there was none, or it lives on
}

// Renew is a restore's part of the transaction that begins epoch; was is that of the backup.
type Renew func(ctx context.Context, tx *Tx, epoch, backupEpoch int64) error

// Restore makes the node's database at path from the backup file, or, where both are the same file, begins a new life of
// it in place. The new epoch is above that of the backup, of the epoch file, of the database that is replaced, above what
// LookUpEpoch says and the seconds since 1970. Neither node nor relay runs meanwhile: ErrLocked; nor has any other process the old
// database open: ErrBusy. ErrNotFound, ErrForeign and ErrNewer are about file, which is only read, unless it is the database
// itself. ErrOtherNode and ErrSideFile are about path.
//
// The new database is made in a folder beside the old one, path.restoring, and then takes its name. Whatever kills the
// restore, it can be repeated; until then the old database is as it was, but for one moment (ErrUnfinished).
func Restore(ctx context.Context, file, path string, renew Renew, o RestoreOptions) (Restored, error) {
	if o.fault == nil {
		o.fault = func(string) error { return nil }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	configureDriver()
	from, err := realPath(file)
	if err != nil {
		return Restored{}, fmt.Errorf("restore %s: %w", file, err)
	}
	abs, err := realPath(path)
	if err != nil {
		return Restored{}, fmt.Errorf("restore %s: %w", path, err)
	}
	if err := checkNotSideFile(abs); err != nil {
		return Restored{}, err
	}
	r := restore{RestoreOptions: o, schema: NodeSchema("", path), path: path, abs: abs, renew: renew}
	found, err := probe(ctx, file, from, r.schema)
	switch {
	case err != nil:
		return Restored{}, fmt.Errorf("%w: %w", ErrBackup, err)
	case found == fileMissing:
		return Restored{}, fmt.Errorf("%w: %s", ErrNotFound, file)
	case found == fileEmpty:
		return Restored{}, fmt.Errorf("%w: %w: %s is empty, not a %s database", ErrBackup, ErrForeign, file, r.schema.Name)
	}
	if r.node, err = nodeName(ctx, from); err != nil {
		return Restored{}, fmt.Errorf("%w: %w", ErrBackup, openError(file, err))
	}
	if o.LookUpEpoch != nil { // before the work, which may take long
		if r.knownEpoch, err = o.LookUpEpoch(ctx, r.node); err != nil {
			return Restored{}, err
		}
	}
	if sameFile(from, abs) {
		return r.inPlace(ctx)
	}
	return r.replace(ctx, from)
}

func nodeName(ctx context.Context, db string) (node string, err error) {
	pool := openPool(dsn(db, "ro", "&_busy_timeout=5000&_query_only=on"), 1)
	defer pool.Close()
	err = pool.QueryRowContext(ctx, "SELECT node FROM meta WHERE id = 1").Scan(&node)
	return node, err
}

type restore struct {
	RestoreOptions
	schema     Schema
	path, abs  string
	renew      Renew
	node       string // of the backup
	knownEpoch int64  // epoch, from LookUpEpoch
}

// lock keeps nodes and relays from starting until unlock is called.
func (r *restore) lock() (unlock func() error, err error) {
	unlock, err = takeLocks(r.abs, r.schema.Locks, "restores the database")
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s is in use: %w", r.path, err), unlock())
	}
	return unlock, nil
}

// inPlace needs no second file: one transaction is whole by itself.
func (r *restore) inPlace(ctx context.Context) (out Restored, err error) {
	unlock, err := r.lock()
	if err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	schema := r.schema
	schema.Locks = nil // they are held here, and an upgrade would take them for an old node's
	s, err := Open(ctx, r.path, schema, Options{Logger: r.Logger})
	if err != nil {
		return Restored{}, err
	}
	out, sidecar, err := r.beginEpoch(ctx, s, 0)
	if err = errors.Join(err, s.Close()); err != nil {
		return Restored{}, err
	}
	return out, errors.Join(r.fault("begun"), sidecar.write(r.abs))
}

func (r *restore) replace(ctx context.Context, from string) (out Restored, err error) {
	if fi, err := os.Stat(filepath.Dir(r.abs)); err != nil || !fi.IsDir() {
		return Restored{}, fmt.Errorf("%w: %s: there is no folder %s", ErrNotFound, r.path, filepath.Dir(r.abs))
	}
	if _, _, err := r.readTargetEpoch(ctx); err != nil { // before there are locks beside a file that is no database of ours
		return Restored{}, err
	}
	unlock, err := r.lock()
	if err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	old, readable, err := r.readTargetEpoch(ctx)
	if err != nil {
		return Restored{}, err
	}
	cleanup, err := r.createWorkDir()
	if err != nil {
		return Restored{}, fmt.Errorf("restore %s: %w", r.path, err)
	}
	next := filepath.Join(r.abs+workDirSuffix, filepath.Base(r.abs))
	var sidecar epochFile
	out, sidecar, err = r.prepare(ctx, from, next, old)
	if err == nil {
		out.OldPath, err = r.swap(ctx, next, fmt.Sprintf("%s.before-%d", r.abs, out.Epoch), readable)
	}
	if err == nil {
		err = errors.Join(r.fault("replaced"), sidecar.write(r.abs)) // else the next process to open it does that
	}
	if err != nil {
		return Restored{}, errors.Join(err, cleanup())
	}
	return out, cleanup()
}

// prepare makes the new database at next, all of it, from the backup.
func (r *restore) prepare(ctx context.Context, from, next string, old int64) (out Restored, sidecar epochFile, err error) {
	fail := func(action string, err error) (Restored, epochFile, error) {
		return Restored{}, epochFile{}, fmt.Errorf("%s: %w", action, err)
	}
	if err = copyDatabase(ctx, from, next); err == nil {
		_, err = verifyCopy(ctx, next, r.schema)
	}
	if err != nil {
		return Restored{}, epochFile{}, fmt.Errorf("%w: %w", ErrBackup, err)
	}
	if err := r.fault("copied"); err != nil {
		return fail("restore", err)
	}
	s, err := Open(ctx, next, NodeSchema("", next), Options{Logger: r.Logger})
	if err != nil {
		return fail("restore", err)
	}
	out, sidecar, err = r.beginEpoch(ctx, s, old)
	if err = errors.Join(err, s.Close()); err != nil { // which folds the WAL into the file
		return fail("restore", err)
	}
	if fi, err := os.Stat(next + "-wal"); err == nil && fi.Size() > 0 {
		return fail("restore", errors.New("the WAL of the new database could not be emptied"))
	}
	return out, sidecar, errors.Join(syncFile(next), r.fault("prepared"))
}

// beginEpoch commits the transaction that starts the new epoch, and returns the matching epoch file.
func (r *restore) beginEpoch(ctx context.Context, s *Store, old int64) (out Restored, sidecar epochFile, err error) {
	n, err := ReadNode(ctx, s)
	if err != nil {
		return Restored{}, epochFile{}, err
	}
	last, err := readEpoch(r.abs)
	if err != nil {
		return Restored{}, epochFile{}, err
	}
	out = Restored{Node: n.Name, BackupEpoch: n.Epoch, Epoch: max(n.Epoch, last.Epoch, old, r.knownEpoch, time.Now().Unix()) + 1}
	sidecar = epochFile{Epoch: out.Epoch, Instance: cmp.Or(last.Instance, rand.Text())}
	err = s.Write(ctx, func(ctx context.Context, tx *Tx) error {
		err := tx.Get(ctx, "UPDATE meta SET epoch = ? WHERE id = 1 RETURNING commit_seq", []any{out.Epoch}, &sidecar.CommitSeq)
		if err != nil {
			return fmt.Errorf("begin epoch %d: %w", out.Epoch, err)
		}
		return r.renew(ctx, tx, out.Epoch, out.BackupEpoch)
	})
	return out, sidecar, err
}

// readTargetEpoch returns the epoch of the database to be replaced, if it exists and is readable. It refuses another
// program's or node's database, and a file that never was a database. A damaged database is recognized by its epoch file.
func (r *restore) readTargetEpoch(ctx context.Context) (epoch int64, readable bool, err error) {
	found, err := probe(ctx, r.path, r.abs, r.schema)
	switch {
	case err == nil && found <= fileEmpty:
		return 0, true, nil
	case errors.Is(err, ErrAccess), errors.Is(err, ErrBusy):
		return 0, false, err
	case errors.Is(err, ErrForeign):
		id, _, tables, unreadable := readHeader(ctx, r.abs, "&immutable=1")
		if _, statErr := os.Stat(epochPath(r.abs)); statErr != nil || unreadable == nil && id != r.schema.AppID && tables > 0 {
			return 0, false, err
		}
	}
	db := openPool(dsn(r.abs, "ro", "&_busy_timeout=5000&_query_only=on"), 1)
	defer db.Close()
	var node string
	if err := db.QueryRowContext(ctx, "SELECT node, epoch FROM meta WHERE id = 1").Scan(&node, &epoch); err != nil {
		r.Logger.Warn("the old database cannot be read, and is kept as it is", "component", "store", "err", err)
		return 0, false, nil
	}
	if node != r.node {
		return 0, false, fmt.Errorf("%s is %w: %s, and the backup is of %s", r.path, ErrOtherNode, node, r.node)
	}
	return epoch, true, nil
}

// swap gives next the name of the old database, which gets the name kept; "": there was none. The old one is left without
// a WAL: under the old name, SQLite would play that into the new one. Whoever has it open is in the way of that: ErrBusy. Of one
// that cannot be read the WAL goes with it: SQLite would play it in, or throw it away.
func (r *restore) swap(ctx context.Context, next, kept string, readable bool) (string, error) {
	fail := func(err error) (string, error) { return "", fmt.Errorf("replace %s: %w", r.path, err) }
	fi, err := os.Stat(r.abs)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(err)
	}
	exists := err == nil
	if exists && readable {
		db := openPool(dsn(r.abs, "rw", "&_busy_timeout=5000"), 1)
		var mode string
		err := db.QueryRowContext(ctx, "PRAGMA journal_mode = DELETE").Scan(&mode)
		if err = errors.Join(err, db.Close()); resultCode(err)&0xff == lib.SQLITE_BUSY {
			return fail(ErrBusy)
		}
	}
	if exists {
		if err := errors.Join(os.Chmod(next, fi.Mode().Perm()), copyOwner(next, fi)); err != nil {
			return fail(err)
		}
	}
	moves := [][2]string{{r.abs, kept}, {r.abs + "-wal", kept + "-wal"}, {r.abs + "-shm", kept + "-shm"}, {next, r.abs}}
	for i, m := range moves {
		err := r.fault(fmt.Sprint("move ", i))
		if err == nil {
			err = os.Rename(m[0], m[1])
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) && i < len(moves)-1 {
			continue
		}
		for _, m := range slices.Backward(moves[:i]) {
			_ = os.Rename(m[1], m[0]) // some were not there
		}
		return fail(err)
	}
	if err := syncFile(filepath.Dir(r.abs)); err != nil {
		return fail(err)
	}
	if !exists {
		return "", nil
	}
	return kept, nil
}

// workDirSuffix names the directory in which a restore builds the new database. A running restore holds a lock in it,
// which keeps others from opening the old database: their writes would be lost, and their WAL would be mistaken for the
// new database's.
const workDirSuffix = ".restoring"

// createWorkDir creates and locks the work directory. It replaces any that a killed restore left.
func (r *restore) createWorkDir() (cleanup func() error, err error) {
	dir, prefix := filepath.Dir(r.abs), "."+filepath.Base(r.abs)+workDirSuffix+"." // its lock comes before its name
	list, err := os.ReadDir(dir)
	for _, entry := range list {
		if err == nil && strings.HasPrefix(entry.Name(), prefix) {
			err = os.RemoveAll(filepath.Join(dir, entry.Name()))
		}
	}
	if err != nil {
		return nil, err
	}
	tmp, err := os.MkdirTemp(dir, prefix+"*")
	if err != nil {
		return nil, err
	}
	l, err := TakeLock(filepath.Join(tmp, "lock"), fmt.Sprint(os.Getpid()))
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(tmp))
	}
	if err := errors.Join(os.RemoveAll(r.abs+workDirSuffix), os.Rename(tmp, r.abs+workDirSuffix)); err != nil {
		return nil, errors.Join(err, l.Release(), os.RemoveAll(tmp))
	}
	return func() error { return errors.Join(os.RemoveAll(r.abs+workDirSuffix), l.Release()) }, nil
}

// checkNoRestore fails with ErrBusy while a restore is replacing the database at abs, and with ErrUnfinished if a restore
// was killed and left no database.
func checkNoRestore(path, abs string) error {
	f, err := os.Open(filepath.Join(abs+workDirSuffix, "lock"))
	if err != nil {
		return nil
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return fmt.Errorf("open %s: %w, which restores it", path, ErrBusy)
	}
	if _, err := os.Stat(abs); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", path, ErrUnfinished)
	}
	return nil
}
