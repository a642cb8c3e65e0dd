//go:build faults

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// nodeOnCard starts a node without a relay on a small file system. The name of its database needs quotes in a shell.
func nodeOnCard(t *testing.T) (node *member, card string) {
	t.Helper()
	card = tmpfs(t, 16)
	node = newFleet(t, &contractBroker{}).node("n", "--no-relay", "--min-free-disk", "1")
	node.db = filepath.Join(card, "line 1.db")
	node.launch()
	node.advance(3, 3)
	return node, card
}

// advance sends inputs to the run r, and waits until it is at the given step.
func (m *member) advance(inputs, step int) {
	m.t.Helper()
	m.post(inputs, "r")
	testkit.Eventually(m.t, "the inputs are processed", func() bool { return m.steps("r") == step })
}

// suggestedCommands runs a command that must exit with 6, and returns the commands in its hint, if any.
func (m *member) suggestedCommands(args ...string) string {
	m.t.Helper()
	_, err := m.try(args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 6 {
		m.t.Fatalf("got %v, want exit code 6", err)
	}
	_, commands, _ := strings.Cut(err.Error(), " run: ")
	return commands
}

// followHint runs the suggested commands in a shell with the variable DIR, and returns their output.
func (m *member) followHint(dir string, args ...string) string {
	m.t.Helper()
	commands := m.suggestedCommands(args...)
	shell := exec.Command("sh", "-c", commands)
	shell.Env = append(os.Environ(), "DIR="+dir)
	out, err := shell.CombinedOutput()
	if err != nil || commands == "" {
		m.t.Fatalf("suggested commands %q: %v: %s", commands, err, out)
	}
	return string(out)
}

func TestRestoreWithoutSpaceGivesStepsThatLoseNothing(t *testing.T) {
	t.Parallel()
	node, card := nodeOnCard(t)
	backup, dir := filepath.Join(card, "the backup"), filepath.Join(tmpfs(t, 16), "new dir")
	node.run("backup", backup)
	node.advance(2, 5)
	node.proc.stop(syscall.SIGKILL) // the last steps are only in the WAL
	before, err := os.Stat(node.db)
	if err != nil {
		t.Fatal(err)
	}
	fill(t, card, 64<<10)

	if out := node.followHint(dir, "restore", backup); !strings.Contains(out, "records with new keys") {
		t.Errorf("the restore did not see that the old database has shipped nothing since the backup:\n%s", out)
	}
	if after, err := os.Stat(node.db); err != nil || !os.SameFile(before, after) {
		t.Errorf("the database is a new file, which may have another owner (%v)", err)
	}

	kept, _ := filepath.Glob(filepath.Join(dir, "*.before-*[0-9]"))
	if len(kept) != 1 {
		t.Fatalf("old databases: %q, want one", kept)
	}
	if steps := (&member{fleet: node.fleet, db: kept[0]}).steps("r"); steps != 5 {
		t.Errorf("the old database has %d steps, want 5", steps)
	}

	node.launch()
	node.advance(1, 4)
	node.stop()
}

func TestRestoreSuggestsNoCopyThatCannotFit(t *testing.T) {
	t.Parallel()
	node, card := nodeOnCard(t)
	node.stop()
	backup, empty := filepath.Join(card, "backup"), filepath.Join(card, "empty.db")
	node.run("backup", backup)
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	fill(t, card, 64<<10)

	for _, db := range []string{empty, filepath.Join(card, "missing.db")} {
		if commands := node.suggestedCommands("restore", backup, "--db", db); commands != "" {
			t.Errorf("%s: the hint suggests %s", db, commands)
		}
	}
}

func TestSalvageWithoutSpaceGivesStepsThatWork(t *testing.T) {
	t.Parallel()
	node, card := nodeOnCard(t)
	node.stop()
	fill(t, card, 0)

	dir := tmpfs(t, 16)
	node.followHint(dir, "backup", "--salvage", filepath.Join(card, "salvaged.db"))
	node.run("restore", filepath.Join(dir, "salvaged.db"))
	if steps := node.steps("r"); steps != 3 {
		t.Errorf("got %d steps, want 3", steps)
	}
}

func TestDoctorWarnsIfARestoreMayNotFit(t *testing.T) {
	t.Parallel()
	node, card := nodeOnCard(t)
	node.stop()
	fill(t, card, 11<<20) // the system takes 30%

	for budget, want := range map[string]bool{"0": false, "20%": false, "50%": true} {
		if out := node.run("doctor", "--max-disk", budget); strings.Contains(out, "a restore may not fit") != want {
			t.Errorf("--max-disk %s: want a warning: %t, got:\n%s", budget, want, out)
		}
	}
}
