package sqlite

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// otherFiles lists a directory, excluding the test database and its side files.
func otherFiles(t *testing.T, dir string) (list []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "test.db") {
			list = append(list, e.Name())
		}
	}
	return list
}

func mustOpenNode(t *testing.T, path string) *Store {
	t.Helper()
	s, err := openNode(t, path, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() }) // the test may already have closed it
	return s
}

// writeAudit commits an audit row, as a sample write.
func writeAudit(t *testing.T, s *Store, action string) {
	t.Helper()
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject) VALUES (?, ?, '')", tx.NowUS, action)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// actions returns the audit actions in a database that no process has open.
func actions(t *testing.T, path string) string {
	t.Helper()
	db := openPool(dsn(path, "ro", "&immutable=1"), 1)
	defer db.Close()
	var list string
	if err := db.QueryRowContext(t.Context(), "SELECT coalesce(group_concat(action, ' ' ORDER BY id), '') FROM audit").Scan(&list); err != nil {
		t.Fatal(err)
	}
	return list
}

// A file with the backup's name is always complete and durable: the contents are fsynced before the file gets that name,
// and the directory is fsynced afterwards.
func TestBackupIsSyncedBeforeItIsLinked(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	writeAudit(t, mustOpenNode(t, path), "a") // the database stays open
	dir := t.TempDir()
	to := filepath.Join(dir, "b")
	var done []string
	failAt := ""
	step := func(what string, do func() error) error {
		done = append(done, what)
		if what == failAt {
			return errors.New("injected")
		}
		return do()
	}
	d := fileOps{
		sync: func(path string) error {
			what := "sync names"
			if path != dir {
				if what = "sync content"; actions(t, path) != "a" {
					t.Error("the backup was synced before its contents were written")
				}
			}
			return step(what, func() error { return syncFile(path) })
		},
		link: func(from, to string) error { return step("link", func() error { return os.Link(from, to) }) },
	}
	for _, failAt = range []string{"sync content", "sync names"} {
		if _, err := backup(t.Context(), path, to, nil, d); err == nil || !strings.Contains(err.Error(), "injected") {
			t.Errorf("%s fails: %v", failAt, err)
		}
		if left := otherFiles(t, dir); left != nil {
			t.Errorf("%s fails: left behind: %q", failAt, left)
		}
	}
	failAt, done = "", nil
	c, err := backup(t.Context(), path, to, nil, d)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"sync content", "link", "sync names"}; !slices.Equal(done, want) {
		t.Errorf("got operations %q, want %q", done, want)
	}
	fi, err := os.Stat(to)
	if err != nil || fi.Mode() != 0o600 || fi.Size() != c.Bytes || c.Node != "n1" {
		t.Errorf("%v, %v, %+v", fi, err, c)
	}
	if left := otherFiles(t, dir); !slices.Equal(left, []string{"b"}) {
		t.Errorf("got files %q, want only the backup", left)
	}
	before := readBytes(t, to)
	if _, err := Backup(t.Context(), path, to, nil); !errors.Is(err, ErrExists) {
		t.Errorf("second backup with the same name: got %v, want ErrExists", err)
	}
	d.link = func(from, to string) error { return os.Link(from, filepath.Join(dir, "b")) } // another process created the file first
	if _, err := backup(t.Context(), path, filepath.Join(dir, "c"), nil, d); !errors.Is(err, ErrExists) {
		t.Errorf("file created during the backup: got %v, want ErrExists", err)
	}
	failAt = "link" // simulate a file system without hard links
	d.link = func(string, string) error { return errors.ErrUnsupported }
	if _, err := backup(t.Context(), path, filepath.Join(dir, "d"), nil, d); err != nil || actions(t, filepath.Join(dir, "d")) != "a" {
		t.Errorf("backup without hard links failed or has the wrong contents: %v", err)
	}
	if after, err := os.ReadFile(to); err != nil || string(after) != string(before) {
		t.Errorf("an existing file was changed: %v", err)
	}
	if left := otherFiles(t, dir); !slices.Equal(left, []string{"b", "d"}) {
		t.Errorf("left behind: %q", left)
	}
}

// Each transaction writes two rows. Every backup has both rows or neither, and has all rows committed before it started.
func TestBackupOfABusyNodeIsConsistent(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := mustOpenNode(t, path)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var busy sync.WaitGroup
	for range 4 {
		busy.Go(func() {
			for ctx.Err() == nil {
				err := s.Write(context.Background(), func(ctx context.Context, tx *Tx) error {
					for _, action := range []string{"one", "other"} {
						if _, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject) VALUES (?, ?, '')", tx.NowUS, action); err != nil {
							return err
						}
					}
					return nil
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := range 3 {
		var before int64
		if err := s.Get(t.Context(), "SELECT commit_seq FROM meta", nil, &before); err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(t.TempDir(), "b")
		c, err := Backup(t.Context(), path, to, nil)
		if err != nil {
			t.Fatal(err)
		}
		list := strings.Fields(actions(t, to))
		for i := 0; i < len(list); i += 2 {
			if i+1 == len(list) || list[i] != "one" || list[i+1] != "other" {
				t.Fatalf("incomplete transaction at row %d of %d", i, len(list))
			}
		}
		if c.CommitSeq < before {
			t.Errorf("backup %d has commit_seq %d, want at least %d", i, c.CommitSeq, before)
		}
	}
	stop()
	busy.Wait()
}

func TestBackupThatIsInterruptedLeavesNothing(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	writeAudit(t, mustOpenNode(t, path), "a")
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	d := fileOps{sync: func(string) error { cancel(); return nil }, link: os.Link}
	if _, err := backup(ctx, path, filepath.Join(dir, "b"), nil, d); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if left := otherFiles(t, dir); left != nil {
		t.Errorf("left behind: %q", left)
	}
	if _, err := Backup(t.Context(), filepath.Join(dir, "none"), filepath.Join(dir, "d"), nil); !errors.Is(err, ErrNotFound) {
		t.Errorf("missing database: got %v, want ErrNotFound", err)
	}
}

func TestBackupRemovesOnlyAbandonedPartialFiles(t *testing.T) {
	t.Parallel()
	path, dir := newPath(t), t.TempDir()
	writeAudit(t, mustOpenNode(t, path), "a")

	running, err := createPartialBackup(dir, "b")
	if err != nil {
		t.Fatal(err)
	}
	defer running.remove()

	kept := []string{".b.0.partial", ".b.0.partial-journal", ".b.db", ".c.1.partial"}
	for _, name := range slices.Concat(kept, []string{
		".b.1.partial", ".b.1.partial-journal", // of release 0.5.0
		".b.2.partial", ".b.2.partial.db", ".b.2.partial.db-journal", ".b.2.partial.db-wal", ".b.2.partial.db-shm",
		".b.3.partial",
		".b.4.partial.db", // after the cleanup of 0.5.0
	}) {
		writeBytes(t, filepath.Join(dir, name), []byte("half"))
	}
	older, err := flockFile(t, filepath.Join(dir, kept[0])) // a running backup of 0.5.0
	if err != nil {
		t.Fatal(err)
	}
	defer older.Close()

	if _, err := Backup(t.Context(), path, filepath.Join(dir, "b"), nil); err != nil {
		t.Error(err)
	}
	kept = append(kept, filepath.Base(running.lock.Name()), filepath.Base(running.path), "b")
	if slices.Sort(kept); !slices.Equal(otherFiles(t, dir), kept) {
		t.Errorf("got files %q, want %q", otherFiles(t, dir), kept)
	}
}

// flockFile opens a file, and returns the error of the lock by which release 0.5.0 marks and tests a partial file.
func flockFile(t *testing.T, path string) (*os.File, error) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	return f, syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
}

func isLocked(t *testing.T, path string) bool {
	t.Helper()
	f, err := flockFile(t, path)
	return errors.Join(err, f.Close()) != nil
}

// On NFS, SMB and macOS, flock conflicts with SQLite's locks on the same file.
func TestBackupDoesNotLockTheFileThatSQLiteWrites(t *testing.T) {
	t.Parallel()
	path, dir := newPath(t), t.TempDir()
	writeAudit(t, mustOpenNode(t, path), "a")

	d := fileOps{sync: syncFile, link: os.Link, copy: func(ctx context.Context, from, to string) error {
		if isLocked(t, to) {
			t.Error("the copy is locked")
		}

		// Release 0.5.0 would remove these files if it could lock them.
		marks, _ := filepath.Glob(filepath.Join(dir, ".b.*.partial"))
		if len(marks) != 1 || !isLocked(t, marks[0]) {
			t.Errorf("got %q, want one locked file", marks)
		}
		return errors.Join(copyDatabase(ctx, from, to), RemovePartialBackups(dir, "b"))
	}}
	if _, err := backup(t.Context(), path, filepath.Join(dir, "b"), nil, d); err != nil {
		t.Fatal(err)
	}
	if left := otherFiles(t, dir); !slices.Equal(left, []string{"b"}) {
		t.Errorf("got files %q, want only the backup", left)
	}
}

// Some network drives refuse SQLite's locks. A conflicting lock has the same effect here.
func TestCopyIsWrittenWithoutLocks(t *testing.T) {
	t.Parallel()
	path, to := newPath(t), filepath.Join(t.TempDir(), "b")
	writeAudit(t, mustOpenNode(t, path), "a")

	for _, write := range []func() error{
		func() error { return copyDatabase(t.Context(), path, to) },
		func() error { return setJournalMode(t.Context(), to, "WAL") },
		func() error { return setJournalMode(t.Context(), to, "DELETE") },
	} {
		f, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		locked := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK})
		if err := errors.Join(locked, write(), f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if got := actions(t, to); got != "a" {
		t.Errorf("the copy has the actions %q", got)
	}
}
