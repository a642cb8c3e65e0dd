//go:build faults

package sqlite

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestUpgradeSurvivesKill(t *testing.T) {
	for kind := range schemas("") {
		steps := upgradeSteps(t, kind)
		path := newPath(t)
		oldFile(t, path, kind, 1, true)
		_, before := dumpDatabase(t, path)
		for at := range steps {
			if at%3 != 0 && at != steps-1 { // TestUpgradeFailsWithoutAChangeFull covers every statement
				continue
			}
			cmd := command(t, "upgrade", path)
			cmd.Env = append(cmd.Env, fmt.Sprintf("POSTRIDER_TEST_KILL_AT=%d", at), "POSTRIDER_TEST_KIND="+kind)
			err := cmd.Run()
			if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGKILL {
				t.Fatalf("%s, statement %d: %v", kind, at, err)
			}
			if _, rows := dumpDatabase(t, path); !maps.Equal(rows, before) || version(t, path) != 1 {
				t.Errorf("%s: a kill before statement %d left the file changed", kind, at)
			}
		}
		s, err := Open(t.Context(), path, schemas(path)[kind], Options{})
		if err != nil {
			t.Fatalf("%s, after all kills: %v", kind, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		_, after := dumpDatabase(t, path)
		for _, column := range []string{"inbox.data", "outbox.data", "checkpoint.state", "seen.hash", "record.data", "hole.hi", "sqlite_sequence.seq"} {
			if before[column] != after[column] {
				t.Errorf("%s, after all kills: %s was\n%s\nand is\n%s", kind, column, before[column], after[column])
			}
		}
	}
}

// Wherever a restore is killed, it leaves the old database, the new database, or a state that Open reports as
// ErrUnfinished. The restore can then be repeated.
func TestRestoreCanBeKilledAnywhere(t *testing.T) {
	for _, point := range append(restoreFaultPoints, "begun") {
		t.Run(point, func(t *testing.T) {
			path, saved := newNodeWithBackup(t)
			before := nodeOf(t, path)
			cmd := command(t, "restore", path)
			cmd.Env = append(cmd.Env, "POSTRIDER_TEST_KILL_AT="+point)
			if err := cmd.Run(); cmd.ProcessState.String() != "signal: killed" {
				t.Fatalf("%v", err)
			}
			from, want, kept := saved, "a b renewed", "a b c"
			switch s, err := openNode(t, path, Options{Create: true}); {
			case errors.Is(err, ErrUnfinished):
				if point != "move 1" && point != "move 4" {
					t.Errorf("%v", err)
				}
			case err != nil:
				t.Fatal(err)
			default:
				n, err := ReadNode(t.Context(), s)
				if err := errors.Join(err, s.Close()); err != nil {
					t.Fatal(err)
				}
				switch got := actions(t, path); {
				case point == "begun":
					from, want, kept = path, "a b c renewed renewed", ""
					fallthrough
				case point == "replaced":
					if got != strings.TrimSuffix(want, " renewed") && got != want || n.Epoch <= before.Epoch || n.Older != "" {
						t.Errorf("%q, %+v, was %+v", got, n, before)
					}
					if kept != "" {
						kept = want
					}
				case got != "a b c" || n != before:
					t.Errorf("%q, %+v, was %+v", got, n, before)
				}
			}
			out, err := runRestore(t, from, path, RestoreOptions{})
			if err != nil {
				t.Fatalf("second restore: %v", err)
			}
			wantActions(t, path, want)
			if out.OldPath != "" {
				if got := actions(t, out.OldPath); got != kept {
					t.Errorf("the old database has audit actions %q, want %q", got, kept)
				}
			}
			all, err := filepath.Glob(path + ".before-*")
			if err != nil || (kept == "") != (all == nil) {
				t.Errorf("unexpected set of old databases: %q, %v", all, err)
			}
		})
	}
}
