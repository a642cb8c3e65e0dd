package sqlite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func auditRestore(ctx context.Context, tx *Tx, r *Restored) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO audit (at_us, action, subject) VALUES (?, 'renewed', ?)", tx.NowUS, fmt.Sprint(r.Epoch, r.BackupEpoch))
	return err
}

func runRestore(t *testing.T, file, path string, o RestoreOptions) (Restored, error) {
	t.Helper()
	return Restore(t.Context(), file, path, auditRestore, o)
}

// restoreUntil restores the backup next to path, and kills the process during the restore.
func restoreUntil(path string) error {
	from := path + "-backup"
	if os.Getenv("POSTRIDER_TEST_KILL_AT") == "begun" {
		from = path
	}
	_, err := Restore(context.Background(), from, path, auditRestore, RestoreOptions{fault: func(point string) error { killAt(point); return nil }})
	return err
}

// newNodeWithBackup creates a database with audit actions a and b, backs it up, and then adds action c.
func newNodeWithBackup(t *testing.T) (path, saved string) {
	t.Helper()
	path = newPath(t)
	saved = path + "-backup"
	s := mustOpenNode(t, path)
	writeAudit(t, s, "a")
	writeAudit(t, s, "b")
	if _, err := Backup(t.Context(), path, saved, nil); err != nil {
		t.Fatal(err)
	}
	writeAudit(t, s, "c")
	closeNode(t, s)
	return path, saved
}

// closeNode closes the store as a node's clean shutdown does.
func closeNode(t *testing.T, s *Store) {
	t.Helper()
	n, err := ReadNode(t.Context(), s)
	if err := errors.Join(err, UpdateEpochFile(t.Context(), s, n), s.Close()); err != nil {
		t.Fatal(err)
	}
}

// wantActions opens a node's database and checks its audit actions.
func wantActions(t *testing.T, path, want string) Node {
	t.Helper()
	n := nodeOf(t, path)
	if got := actions(t, path); got != want {
		t.Errorf("%s has audit actions %q, want %q", filepath.Base(path), got, want)
	}
	return n
}

func TestRestoreBeginsANewEpoch(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	before := nodeOf(t, path)
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	out, err := runRestore(t, saved, path, RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	now := wantActions(t, path, "a b renewed")
	if now.Epoch != out.Epoch || now.Epoch <= before.Epoch || out.BackupEpoch != before.Epoch || now.Instance != before.Instance || now.Older != "" || out.Node != "n1" {
		t.Errorf("got node %+v, was %+v; Restore returned %+v", now, before, out)
	}
	if fi, err := os.Stat(path); err != nil || fi.Mode() != 0o640 {
		t.Errorf("%v, %v", fi.Mode(), err)
	}
	if got := actions(t, out.OldPath); got != "a b c" {
		t.Errorf("the old database has audit actions %q, want a b c", got)
	}
	if got := actions(t, saved); got != "a b" {
		t.Errorf("the backup has audit actions %q, want a b", got)
	}
	second, err := runRestore(t, path, path, RestoreOptions{}) // in place
	if err != nil || second.Epoch <= out.Epoch || second.BackupEpoch != out.Epoch || second.OldPath != "" {
		t.Errorf("in place: %+v, %v", second, err)
	}
	wantActions(t, path, "a b renewed renewed")
	for _, e := range otherFiles(t, filepath.Dir(path)) {
		t.Errorf("left behind: %s", e)
	}
	if _, err := os.Stat(path + workDirSuffix); err == nil {
		t.Error("the work directory was left behind")
	}
	fresh := filepath.Join(t.TempDir(), "fresh.db") // no database to replace
	if third, err := runRestore(t, saved, fresh, RestoreOptions{}); err != nil || third.OldPath != "" {
		t.Errorf("%+v, %v", third, err)
	}
	if n := wantActions(t, fresh, "a b renewed"); n.Instance == before.Instance {
		t.Error("a database restored to another path has the same instance ID")
	}
}

func TestRestoreEpochExceedsEveryKnownEpoch(t *testing.T) {
	t.Parallel()
	const far = 100_000_000
	for name, knows := range map[string]func(path string, future int64, o *RestoreOptions){
		"epoch file": func(path string, future int64, _ *RestoreOptions) {
			writeBytes(t, epochPath(path), fmt.Appendf(nil, `{"epoch":%d,"instance":"x"}`, future))
		},
		"LookUpEpoch": func(_ string, future int64, o *RestoreOptions) {
			o.LookUpEpoch = func(_ context.Context, node string) (int64, error) {
				if node != "n1" {
					t.Errorf("LookUpEpoch was called for node %q, want n1", node)
				}
				return future, nil
			}
		},
		"old database": func(path string, future int64, _ *RestoreOptions) {
			s := mustOpenNode(t, path)
			err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
				_, _, err := tx.Exec(ctx, "UPDATE meta SET epoch = ?", future)
				return err
			})
			if err := errors.Join(err, s.Close()); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			path, saved := newNodeWithBackup(t)
			var o RestoreOptions
			future := time.Now().Unix() + far
			knows(path, future, &o)
			if out, err := runRestore(t, saved, path, o); err != nil || out.Epoch != future+1 {
				t.Errorf("%+v, %v, want epoch %d", out, err, future+1)
			}
		})
	}
}

// restoreFaultPoints are the points at which tests make a restore fail or kill it.
var restoreFaultPoints = []string{"copied", "prepared", "move 0", "move 1", "move 4", "replaced"}

func TestRestoreThatFailsLeavesTheOldDatabase(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	for _, point := range restoreFaultPoints[:len(restoreFaultPoints)-1] {
		hit := false
		_, err := runRestore(t, saved, path, RestoreOptions{fault: func(p string) error {
			if p != point {
				return nil
			}
			hit = true
			return errors.New("injected")
		}})
		if err == nil || !strings.Contains(err.Error(), "injected") || !hit {
			t.Errorf("%s: %v", point, err)
		}
		if n := wantActions(t, path, "a b c"); n.Older != "" {
			t.Errorf("%s: %s", point, n.Older)
		}
	}
	failing := RestoreOptions{LookUpEpoch: func(context.Context, string) (int64, error) { return 0, errors.New("nobody answers") }}
	if _, err := runRestore(t, saved, path, failing); err == nil {
		t.Error("Restore succeeded although LookUpEpoch failed")
	}
	wantActions(t, path, "a b c")
	if _, err := os.Stat(path + workDirSuffix); err == nil {
		t.Error("the work directory was left behind")
	}
}

func TestRestoreRefuses(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	for _, suffix := range []string{".node", ".relay"} {
		l, err := TakeLock(path+suffix, "4711")
		if err != nil {
			t.Fatal(err)
		}
		for _, from := range []string{saved, path} {
			if _, err := runRestore(t, from, path, RestoreOptions{}); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), suffix+": locked by 4711") {
				t.Errorf("while %s is held: got %v, want ErrLocked with the holder", suffix, err)
			}
		}
		if err := l.Release(); err != nil {
			t.Fatal(err)
		}
	}
	text := filepath.Join(t.TempDir(), "text")
	writeBytes(t, text, []byte(strings.Repeat("no database\n", 1000)))
	damaged := filepath.Join(t.TempDir(), "damaged")
	b := readBytes(t, saved)
	for i := len(b) / 4; i < len(b)/2; i += 7 {
		b[i] ^= 0x55
	}
	writeBytes(t, damaged, b)
	for file, want := range map[string]error{text: ErrForeign, damaged: ErrForeign, path + "-none": ErrNotFound} {
		if _, err := runRestore(t, file, path, RestoreOptions{}); !errors.Is(err, want) {
			t.Errorf("%s: %v", file, err)
		}
	}
	if _, err := runRestore(t, saved, text, RestoreOptions{}); !errors.Is(err, ErrForeign) {
		t.Errorf("restore over a non-database file: got %v, want ErrForeign", err)
	}
	if sidecar := otherFiles(t, filepath.Dir(text)); !slices.Equal(sidecar, []string{"text"}) {
		t.Errorf("got files %q, want only the non-database file", sidecar)
	}
	if _, err := runRestore(t, saved, filepath.Join(path, "x"), RestoreOptions{}); !errors.Is(err, ErrNotFound) {
		t.Errorf("restore into a missing directory: got %v, want ErrNotFound", err)
	}
	wantActions(t, path, "a b c")
}

// Open fails during a restore, because writes to the old database would be lost.
func TestOpenAndRestoreExcludeEachOther(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	_, err := runRestore(t, saved, path, RestoreOptions{fault: func(point string) error {
		if _, err := openNode(t, path, Options{}); !errors.Is(err, ErrBusy) {
			t.Errorf("%s: %v", point, err)
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	wantActions(t, path, "a b renewed")

	s := mustOpenNode(t, path) // a store that is already open blocks the restore
	if _, err := s.Reader().ExecContext(t.Context(), "SELECT 1 FROM meta"); err != nil {
		t.Fatal(err)
	}
	if _, err := runRestore(t, saved, path, RestoreOptions{}); !errors.Is(err, ErrBusy) {
		t.Errorf("restore over an open database: got %v, want ErrBusy", err)
	}
	writeAudit(t, s, "on")
	closeNode(t, s)
	wantActions(t, path, "a b renewed on")
}

func TestDamagedDatabaseIsReplacedAndKept(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	damaged := strings.Repeat("x", 20_000)
	writeBytes(t, path, []byte(damaged))
	writeBytes(t, path+"-wal", []byte("perhaps of use"))
	out, err := runRestore(t, saved, path, RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wantActions(t, path, "a b renewed")
	for suffix, want := range map[string]string{"": damaged, "-wal": "perhaps of use"} {
		if b, err := os.ReadFile(out.OldPath + suffix); err != nil || string(b) != want {
			t.Errorf("old database%s: got %d bytes, %v, want the original contents", suffix, len(b), err)
		}
	}
}

// replaceBy overwrites a database with a copy of file, as a user might do by hand.
func replaceBy(t *testing.T, path, file string) {
	t.Helper()
	b := readBytes(t, file)
	writeBytes(t, path, b)
}

func TestOlderCopyIsRecognised(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	replaceBy(t, path, saved)
	n := nodeOf(t, path)
	if n.Older == "" {
		t.Fatal("the older copy was not detected")
	}
	s := mustOpenNode(t, path)
	for range 10 { // the copy overtakes the original in commits
		writeAudit(t, s, "x")
	}
	closeNode(t, s)
	if now := nodeOf(t, path); now != n {
		t.Errorf("after more commits: got %+v, want %+v", now, n)
	}
	if _, err := runRestore(t, path, path, RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	if n := nodeOf(t, path); n.Older != "" {
		t.Errorf("still reported as an older copy after the restore: %s", n.Older)
	}
}

// A node's own database is never mistaken for an older copy.
func TestOwnDatabaseIsNotAnOlderCopy(t *testing.T) {
	t.Parallel()
	path, _ := newNodeWithBackup(t)
	first := nodeOf(t, path)
	s := mustOpenNode(t, path)
	writeAudit(t, s, "d")
	if err := UpdateEpochFile(t.Context(), s, first); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil { // without a final epoch file update
		t.Fatal(err)
	}
	if n := nodeOf(t, path); n != first {
		t.Errorf("%+v, was %+v", n, first)
	}
	s = mustOpenNode(t, path)
	if err := os.Remove(epochPath(path)); err != nil { // while the store is open
		t.Fatal(err)
	}
	if err := errors.Join(UpdateEpochFile(t.Context(), s, first), s.Close()); err != nil {
		t.Fatal(err)
	}
	if n := nodeOf(t, path); n != first {
		t.Errorf("the epoch file was removed: %+v, was %+v", n, first)
	}
	for _, content := range []string{"", "{"} {
		writeBytes(t, epochPath(path), []byte(content))
		if n := nodeOf(t, path); n.Instance == first.Instance || n.Instance == "" || n.Epoch != first.Epoch || n.Older != "" {
			t.Errorf("epoch file %q: %+v", content, n)
		}
	}
}

// The replaced database keeps the commits that a killed node left in its WAL.
func TestRestoreKeepsTheOldWAL(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	s := mustOpenNode(t, path)
	writeAudit(t, s, "late")
	left := newPath(t) // the files as the node would leave them if it were killed now
	replaceBy(t, left, path)
	replaceBy(t, left+"-wal", path+"-wal")
	out, err := runRestore(t, saved, left, RestoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	wantActions(t, left, "a b renewed")
	if got := actions(t, out.OldPath); got != "a b c late" {
		t.Errorf("the old database has audit actions %q, want a b c late", got)
	}
}
