package sqlite

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// wantModes checks all files in the directory of db.
func wantModes(t *testing.T, db string, want fs.FileMode, atLeast int) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(filepath.Dir(db), "*"))
	if err != nil || len(files) < atLeast {
		t.Fatalf("found only %v: %v", files, err)
	}
	for _, file := range files {
		if fi, err := os.Stat(file); err != nil || fi.Mode().Perm() != want {
			t.Errorf("%s: mode %v, %v; want %v", filepath.Base(file), fi.Mode(), err, want)
		}
	}
}

// openWithSideFiles opens a node's database, and creates each kind of side file.
func openWithSideFiles(t *testing.T, db string) *Store {
	t.Helper()
	s, err := Open(t.Context(), db, NodeSchema("n1", db), Options{Create: true, Spare: true})
	mustSucceed(t, err)
	lock, err := TakeLock(db+".node", "test")
	mustSucceed(t, err)
	mustSucceed(t, lock.Release())
	reception, err := s.OpenReception()
	mustSucceed(t, err)
	mustSucceed(t, reception.Close())
	mustSucceed(t, epochFile{Epoch: 1, Instance: "i"}.write(db))
	mustSucceed(t, BackupError.Write(db, "failed"))
	return s
}

// These tests change the umask, so they must not be parallel.
func TestNewDatabaseIsPrivate(t *testing.T) {
	for _, umask := range []int{0, 0o022, 0o277} {
		db, backup, restored := filepath.Join(t.TempDir(), "n.db"), filepath.Join(t.TempDir(), "b.db"), filepath.Join(t.TempDir(), "r.db")
		func() {
			defer syscall.Umask(syscall.Umask(umask))
			s := openWithSideFiles(t, db)
			wantModes(t, db, 0o600, 8)
			mustSucceed(t, s.Close())

			syscall.Umask(umask & 0o077) // a restore needs to write in its own directory
			_, err := Backup(t.Context(), db, backup, nil)
			mustSucceed(t, err)
			wantModes(t, backup, 0o600, 1)

			mustSucceed(t, os.Chmod(backup, 0o644))
			_, err = Restore(t.Context(), backup, restored, renewNothing, RestoreOptions{})
			mustSucceed(t, err)
			wantModes(t, restored, 0o600, 4)
		}()
	}
}

func TestSideFilesAndARestoreTakeTheModeOfTheDatabase(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	for _, mode := range []fs.FileMode{0o644, 0o660} {
		db, backup := filepath.Join(t.TempDir(), "n.db"), filepath.Join(t.TempDir(), "b.db")
		mustSucceed(t, os.WriteFile(db, nil, 0o600))
		mustSucceed(t, os.Chmod(db, mode))
		s := openWithSideFiles(t, db)
		wantModes(t, db, mode, 8)
		mustSucceed(t, s.Close())

		_, err := Backup(t.Context(), db, backup, nil)
		mustSucceed(t, err)
		wantModes(t, backup, 0o600, 1)
		_, err = Restore(t.Context(), backup, db, renewNothing, RestoreOptions{})
		mustSucceed(t, err)
		wantModes(t, db, mode, 7)
	}
}

func renewNothing(context.Context, *Tx, *Restored) error { return nil }

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
