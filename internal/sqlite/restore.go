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

// ErrUnfinished means that a restore was killed or failed after it renamed the old database and before it moved the new
// database into place.
var ErrUnfinished = errors.New("a restore was interrupted")

// ErrOtherNode means that the database belongs to a different node than expected. Callers put "FILE is " before its text.
var ErrOtherNode = errors.New("the database of another node")

// ErrBackup marks an error that occurred while reading or copying the backup, as opposed to an error with the database
// being replaced.
var ErrBackup = errors.New("read the backup")

// RestoreOptions configures Restore. The zero value is valid.
type RestoreOptions struct {
	Logger *slog.Logger
	// LookUpEpoch returns the node's epoch as known to an external source, such as the broker. It may be nil.
	LookUpEpoch func(ctx context.Context, node string) (epoch int64, err error)

	fault func(point string) error // injects faults in tests; see Options.fault
}

// Restored is the result of Restore.
type Restored struct {
	Node        string
	Epoch       int64  // the new epoch
	BackupEpoch int64  // the epoch stored in the backup
	OldPath     string // new path of the replaced database; empty if there was none or the restore was in place

	MaybeRolledBack bool  // the keys of the pending records may have been used before; false only for an ordinary backup
	NewKeys         int64 // pending records that got a new key; set by Renew
	NewIDs          int64 // commands that got a new input ID; set by Renew
}

// Renew updates the restored data in the transaction that starts the new epoch. It may give up if ctx ends.
type Renew func(ctx context.Context, tx *Tx, r *Restored) error

// Restore creates the node database at path from the backup in file, and starts a new epoch. If file and path are the same
// file, it starts the new epoch in place; otherwise it only reads the backup. The new epoch is greater than the current Unix
// time in seconds and than the epochs from the backup, the epoch file, the replaced database and o.LookUpEpoch.
//
// Restore builds the new database in the directory path.restoring, renames the old database to path.before-EPOCH, and moves
// the new database into place. An interrupted restore can always be repeated. It leaves either the old or the new database
// at path, unless it is killed between the two renames; Open then fails with ErrUnfinished.
//
// Once the new epoch is in place, Restore succeeds and only logs further failures. An error therefore means that the data at
// path is unchanged, except for ErrCommitUnknown in place and for ErrUnfinished.
//
// Restore fails with ErrLocked if a node or relay is running on the database, and with ErrBusy if another process has the
// database to be replaced open. A missing backup or directory is ErrNotFound. An unusable backup is ErrBackup, which wraps
// a cause such as ErrForeign or ErrNewer. ErrOtherNode, ErrSideFile, and ErrForeign without ErrBackup refer to path.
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

	if o.LookUpEpoch != nil { // fail early, because copying may take a long time
		if r.knownEpoch, err = o.LookUpEpoch(ctx, r.node); err != nil {
			return Restored{}, err
		}
	}

	var out Restored
	if sameFile(from, abs) {
		out, err = r.inPlace(ctx)
	} else {
		out, err = r.replace(ctx, from)
	}
	return out, r.warnIfDone(err)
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
	node       string // node name stored in the backup
	knownEpoch int64  // result of LookUpEpoch

	maybeRolledBack bool
	done            bool // the new epoch is in place
}

// warnIfDone returns err, unless the restore has taken effect. The caller must not be told otherwise, so err is then logged.
func (r *restore) warnIfDone(err error) error {
	if !r.done || err == nil {
		return err
	}
	r.Logger.Warn("the database was restored, but a final step failed", "component", "store", "err", err)
	return nil
}

// lock keeps nodes and relays from starting until unlock is called.
func (r *restore) lock() (unlock func() error, err error) {
	unlock, err = takeLocks(r.abs, r.schema.Locks, "restoring the database")
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s is in use: %w", r.path, err), unlock())
	}
	return unlock, nil
}

// inPlace starts a new epoch in the existing database. That is a single atomic transaction, so no second file is needed.
func (r *restore) inPlace(ctx context.Context) (out Restored, err error) {
	unlock, err := r.lock()
	if err != nil {
		return Restored{}, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if r.maybeRolledBack, err = mayBeRolledBack(ctx, r.abs, ""); err != nil {
		return Restored{}, err
	}
	schema := r.schema
	schema.Locks = nil // this process holds the locks, and an upgrade would mistake it for a node of an older version
	s, err := Open(ctx, r.path, schema, Options{Logger: r.Logger})
	if err != nil {
		return Restored{}, err
	}
	out, sidecar, err := r.beginEpoch(ctx, s, 0)
	if err != nil {
		return Restored{}, errors.Join(err, s.Close())
	}
	r.done = true
	return out, errors.Join(s.Close(), r.fault("begun"), sidecar.write(r.abs))
}

func (r *restore) replace(ctx context.Context, from string) (out Restored, err error) {
	if fi, err := os.Stat(filepath.Dir(r.abs)); err != nil || !fi.IsDir() {
		return Restored{}, fmt.Errorf("%w: %s: directory %s does not exist", ErrNotFound, r.path, filepath.Dir(r.abs))
	}
	if _, _, err := r.readTargetEpoch(ctx); err != nil { // check first, to avoid creating lock files next to an unrelated file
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
	var replaced string
	if readable {
		replaced = r.abs
	}
	if r.maybeRolledBack, err = mayBeRolledBack(ctx, from, replaced); err != nil {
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
	if err != nil {
		return Restored{}, errors.Join(err, cleanup(errors.Is(err, ErrUnfinished)))
	}

	r.done = true
	// If the epoch file is not written here, detectCopy writes it.
	return out, errors.Join(syncFile(filepath.Dir(r.abs)), r.fault("replaced"), sidecar.write(r.abs), cleanup(false),
		LossReport.Remove(r.abs), BackupError.Remove(r.abs))
}

// prepare builds the complete new database at next from the backup.
func (r *restore) prepare(ctx context.Context, from, next string, old int64) (out Restored, sidecar epochFile, err error) {
	fail := func(action string, err error) (Restored, epochFile, error) {
		return Restored{}, epochFile{}, fmt.Errorf("%s: %w", action, err)
	}

	if err := createPrivate(next); err != nil {
		return fail("restore", err)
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
	if err = errors.Join(err, s.Close()); err != nil { // closing checkpoints the WAL into the main file
		return fail("restore", err)
	}

	if fi, err := os.Stat(next + "-wal"); err == nil && fi.Size() > 0 {
		return fail("restore", errors.New("cannot checkpoint the WAL of the new database"))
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
	if unreadable := new(fs.PathError); errors.As(err, &unreadable) {
		return Restored{}, epochFile{}, err
	}
	if err != nil {
		r.Logger.Warn("replacing an invalid epoch file", "component", "store", "err", err)
	}

	out = Restored{Node: n.Name, BackupEpoch: n.Epoch, Epoch: max(n.Epoch, last.Epoch, old, r.knownEpoch, time.Now().Unix()) + 1,
		MaybeRolledBack: r.maybeRolledBack}
	sidecar = epochFile{Epoch: out.Epoch, Instance: cmp.Or(last.Instance, rand.Text())}

	err = s.Write(ctx, func(_ context.Context, tx *Tx) error { // the caller's context lets a signal stop a long transaction
		err := tx.Get(ctx, "UPDATE meta SET backup_epoch = epoch, outdated = '', displaced = '', epoch = ? "+
			"WHERE id = 1 RETURNING commit_seq", []any{out.Epoch}, &sidecar.CommitSeq)
		if err != nil {
			return fmt.Errorf("begin epoch %d: %w", out.Epoch, err)
		}
		return r.renew(ctx, tx, &out)
	})
	return out, sidecar, err
}

// readTargetEpoch returns the epoch of the database to be replaced, if it exists and is readable. It rejects another
// program's or node's database, and a file that never was a database. A damaged database is recognized by its epoch file.
func (r *restore) readTargetEpoch(ctx context.Context) (epoch int64, readable bool, err error) {
	found, err := probe(ctx, r.path, r.abs, r.schema)
	switch {
	case err == nil && found <= fileEmpty:
		return 0, true, nil
	case errors.Is(err, ErrAccess), errors.Is(err, ErrBusy):
		return 0, false, err
	case errors.Is(err, ErrForeign):
		id, _, tables, unreadable := readHeader(ctx, r.abs, "ro", "&immutable=1")
		if _, statErr := os.Stat(epochPath(r.abs)); statErr != nil || unreadable == nil && id != r.schema.AppID && tables > 0 {
			return 0, false, err
		}
	}

	db := openPool(dsn(r.abs, "ro", "&_busy_timeout=5000&_query_only=on"), 1)
	defer db.Close()
	var node string
	if err := db.QueryRowContext(ctx, "SELECT node, epoch FROM meta WHERE id = 1").Scan(&node, &epoch); err != nil {
		r.Logger.Warn("cannot read the old database; keeping it unmodified", "component", "store", "err", err)
		return 0, false, nil
	}
	if node != r.node {
		return 0, false, fmt.Errorf("%s is %w: %s, but the backup is from node %s", r.path, ErrOtherNode, node, r.node)
	}
	return epoch, true, nil
}

// swap renames the old database to kept and moves next into its place. It returns kept, or "" if there was no old database.
//
// No WAL or rollback journal may remain under the original name, because SQLite would apply it to the new database. A
// readable old database is therefore checkpointed and taken out of WAL mode first, which fails with ErrBusy if another
// process has it open. An unreadable database is not opened, because SQLite would apply or discard its WAL; the WAL is
// renamed along with it.
func (r *restore) swap(ctx context.Context, next, kept string, readable bool) (string, error) {
	fail := func(err error) (string, error) { return "", fmt.Errorf("replace %s: %w", r.path, err) }
	_, err := os.Stat(r.abs)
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

	if o := ownerOf(r.abs); exists || o.isOtherUser() {
		if err := o.adopt(next, o.mode); err != nil {
			return fail(err)
		}
	}

	var moves [][2]string
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
		moves = append(moves, [2]string{r.abs + suffix, kept + suffix})
	}
	moves = append(moves, [2]string{next, r.abs})

	for i, m := range moves {
		err := r.fault(fmt.Sprint("move ", i))
		if err == nil {
			err = os.Rename(m[0], m[1])
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) && i < len(moves)-1 {
			continue
		}

		for _, m := range slices.Backward(moves[:i]) {
			undoErr := r.fault("undo")
			if undoErr == nil {
				undoErr = os.Rename(m[1], m[0])
			}
			if undoErr != nil && !errors.Is(undoErr, fs.ErrNotExist) { // some of the files may not exist
				return fail(fmt.Errorf("%w: the old database is now %s: %w", ErrUnfinished, kept, errors.Join(err, undoErr)))
			}
		}
		return fail(err)
	}

	if !exists {
		return "", nil
	}
	return kept, nil
}

// workDirSuffix names the directory in which a restore builds the new database. A running restore holds a lock in it, which
// prevents other processes from opening the old database: their writes would be lost, and their WAL would be mistaken for
// the new database's.
const workDirSuffix = ".restoring"

// createWorkDir creates and locks the work directory. It replaces any work directory left by a killed restore.
// cleanup unlocks the directory, and removes it unless it must stay as the sign of an unfinished restore.
func (r *restore) createWorkDir() (cleanup func(unfinished bool) error, err error) {
	dir, prefix := filepath.Dir(r.abs), "."+filepath.Base(r.abs)+workDirSuffix+"." // locked under a temporary name, then renamed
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
	if o := ownerOf(r.abs); o.isOtherUser() { // so that the service notices the restore, also if it is killed
		if err := o.adopt(tmp, 0); err != nil {
			return nil, errors.Join(err, os.RemoveAll(tmp))
		}
	}

	l, err := TakeLock(filepath.Join(tmp, "lock"), fmt.Sprint(os.Getpid()))
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(tmp))
	}
	if err := errors.Join(os.RemoveAll(r.abs+workDirSuffix), os.Rename(tmp, r.abs+workDirSuffix)); err != nil {
		return nil, errors.Join(err, l.Release(), os.RemoveAll(tmp))
	}

	return func(unfinished bool) error {
		if unfinished {
			return l.Release()
		}
		return errors.Join(os.RemoveAll(r.abs+workDirSuffix), l.Release())
	}, nil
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
		return fmt.Errorf("open %s: %w: a restore is in progress", path, ErrBusy)
	}
	if _, err := os.Stat(abs); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", path, ErrUnfinished)
	}
	return nil
}
