package sqlite

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestOnlyAnOrdinaryBackupIsKnownNotToBeRolledBack(t *testing.T) {
	t.Parallel()
	exec := func(t *testing.T, path, query string) {
		t.Helper()
		s := mustOpenNode(t, path)
		err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
			_, _, err := tx.Exec(ctx, query)
			return err
		})
		if err := errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
	}
	const ship = "INSERT INTO ship_log (branch, upto, at_us) VALUES (1, 1, 1)"
	for name, c := range map[string]struct {
		files func(t *testing.T, path, saved, fresh string) (from, to string)
		want  bool
	}{
		"in place":                         {func(_ *testing.T, path, _, _ string) (string, string) { return path, path }, true},
		"file copy":                        {func(_ *testing.T, path, _, fresh string) (string, string) { return path, fresh }, true},
		"backup on a new disk":             {func(_ *testing.T, _, saved, fresh string) (string, string) { return saved, fresh }, false},
		"backup in place":                  {func(_ *testing.T, _, saved, _ string) (string, string) { return saved, saved }, false},
		"nothing shipped since the backup": {func(_ *testing.T, path, saved, _ string) (string, string) { return saved, path }, true},
		"shipped since the backup": {func(t *testing.T, path, saved, _ string) (string, string) {
			exec(t, path, ship)
			return saved, path
		}, false},
		"backup that was written to": {func(t *testing.T, _, saved, fresh string) (string, string) {
			exec(t, saved, ship)
			return saved, fresh
		}, true},
		"backup of an outdated database": {func(t *testing.T, path, saved, fresh string) (string, string) {
			exec(t, path, "UPDATE meta SET outdated = 'the broker is ahead'")
			if _, err := Backup(t.Context(), path, saved+"2", nil); err != nil {
				t.Fatal(err)
			}
			return saved + "2", fresh
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			path, saved := newNodeWithBackup(t)
			from, to := c.files(t, path, saved, filepath.Join(t.TempDir(), "fresh.db"))
			if out, err := runRestore(t, from, to, RestoreOptions{}); err != nil || out.MaybeRolledBack != c.want {
				t.Errorf("%+v, %v, want MaybeRolledBack %v", out, err, c.want)
			}
		})
	}
}

// An outdated node ships nothing. Folds and senders take the backup epoch as evidence of a restore.
func TestRestoreClearsOutdatedAndStoresTheBackupEpoch(t *testing.T) {
	t.Parallel()
	path, _ := newNodeWithBackup(t)
	withSQL("UPDATE meta SET outdated = 'the broker is ahead'")(t, path)
	before := nodeOf(t, path)
	if _, err := runRestore(t, path, path, RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	if after := nodeOf(t, path); before.Older == "" || after.Older != "" {
		t.Errorf("the evidence of an older copy was %q, and is %q", before.Older, after.Older)
	}
	if got := queryInt(t, mustOpenNode(t, path), "SELECT backup_epoch FROM meta"); got != before.Epoch {
		t.Errorf("backup_epoch is %d, want %d", got, before.Epoch)
	}
}

func failAt(points ...string) func(string) error {
	return func(p string) error {
		if slices.Contains(points, p) {
			return errors.New("injected")
		}
		return nil
	}
}

func TestRestoreThatTookEffectSucceeds(t *testing.T) {
	t.Parallel()
	for point, want := range map[string]string{"replaced": "a b renewed", "begun": "a b c renewed"} {
		path, from := newNodeWithBackup(t)
		if point == "begun" {
			from = path
		}
		var log strings.Builder
		out, err := runRestore(t, from, path, RestoreOptions{fault: failAt(point), Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if n := wantActions(t, path, want); err != nil || out.Epoch != n.Epoch || !strings.Contains(log.String(), "injected") {
			t.Errorf("%s: got %+v, %v, log %q; want epoch %d and a warning", point, out, err, &log, n.Epoch)
		}
	}
}

// Without the work directory, the node would start an empty database in place of the one that was moved away.
func TestRestoreThatCannotUndoItsRenameIsUnfinished(t *testing.T) {
	t.Parallel()
	path, saved := newNodeWithBackup(t)
	if _, err := runRestore(t, saved, path, RestoreOptions{fault: failAt("move 4", "undo")}); !errors.Is(err, ErrUnfinished) {
		t.Errorf("Restore: got %v, want ErrUnfinished", err)
	}
	if _, err := openNode(t, path, Options{}); !errors.Is(err, ErrUnfinished) {
		t.Errorf("Open: got %v, want ErrUnfinished", err)
	}
	if _, err := runRestore(t, saved, path, RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	wantActions(t, path, "a b renewed")
}

func TestRestoreReplacesAnInvalidEpochFile(t *testing.T) {
	t.Parallel()
	for _, content := range []string{"", "{", `{"epoch":-1}`} {
		path, saved := newNodeWithBackup(t)
		writeBytes(t, epochPath(path), []byte(content))
		out, err := runRestore(t, saved, path, RestoreOptions{})
		if err != nil {
			t.Fatalf("epoch file %q: %v", content, err)
		}
		if last, err := readEpoch(path); err != nil || last.Epoch != out.Epoch {
			t.Errorf("epoch file %q became %+v, %v; want epoch %d", content, last, err, out.Epoch)
		}
	}
}
