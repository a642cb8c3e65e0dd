//go:build faults

package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// These users need no entry in /etc/passwd.
var (
	rootUser    = &syscall.Credential{}
	serviceUser = &syscall.Credential{Uid: 61001, Gid: 61001}
	groupMember = &syscall.Credential{Uid: 61002, Gid: 61002, Groups: []uint32{61001}}
	otherUser   = &syscall.Credential{Uid: 61003, Gid: 61003}
)

// stateDir is the directory of a service that has its own user. Commands run in it, with the default database names.
type stateDir struct {
	t         *testing.T
	path, bin string
}

func newStateDir(t *testing.T) *stateDir {
	t.Helper()
	parent, _ := unprivilegedDir(t)
	d := &stateDir{t: t, path: filepath.Join(parent, "state"), bin: filepath.Join(parent, "postrider")}
	output(t, "chmod", "755", parent)
	output(t, "install", binary(t), d.bin)
	output(t, "install", "-d", "-o", "61001", "-g", "61001", d.path)
	return d
}

func (d *stateDir) command(user *syscall.Credential, args ...string) *exec.Cmd {
	cmd := exec.Command(d.bin, args...)
	cmd.Dir, cmd.SysProcAttr = d.path, &syscall.SysProcAttr{Credential: user}
	return cmd
}

func (d *stateDir) run(user *syscall.Credential, args ...string) {
	d.t.Helper()
	if out, err := d.command(user, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("user %d: postrider %s: %v\n%s", user.Uid, strings.Join(args, " "), err, out)
	}
}

func (d *stateDir) shell(script string) {
	d.t.Helper()
	output(d.t, "sh", "-ec", "cd "+d.path+"; "+script)
}

// serve runs a node, a relay and a fold until an input has passed through all three. They must log no warning or error.
func (d *stateDir) serve(user *syscall.Credential) {
	d.t.Helper()
	var log testkit.Log
	cmd := d.command(user, "dev", "--node", "edge", "--mqtt", "127.0.0.1:0", "--listen", mqtttest.Port(d.t))
	cmd.Stderr = &log
	p := spawnCmd(d.t, cmd)
	await := func(what string, ok func() bool) {
		d.t.Helper()
		testkit.Eventually(d.t, what, func() bool { return p.exited() || ok() })
		if p.exited() {
			d.t.Fatalf("user %d cannot run the node: %v\n%s%s", user.Uid, p.err, log.String(), output(d.t, "ls", "-lan", d.path))
		}
	}
	await("the node runs", func() bool { return strings.Contains(log.String(), "node runs") })
	run := fmt.Sprint("run-", p.Process.Pid)
	d.run(user, "send", "counter", run)
	await("the fold has the event", func() bool {
		out, _ := d.command(user, "fold", "show", run).Output()
		return strings.Contains(string(out), "counted")
	})
	p.stop(syscall.SIGTERM)
	if p.err != nil || strings.Contains(log.String(), "permission denied") {
		d.t.Fatalf("user %d: %v\n%s", user.Uid, p.err, log.String())
	}
}

func (d *stateDir) requireOwnedByService(after string) {
	d.t.Helper()
	err := filepath.Walk(d.path, func(path string, fi fs.FileInfo, err error) error {
		if err == nil && fi.Sys().(*syscall.Stat_t).Uid != serviceUser.Uid && !strings.HasSuffix(path, ".backup") {
			d.t.Errorf("after %s, %s belongs to root", after, filepath.Base(path))
		}
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

func TestRootLeavesOnlyFilesOfTheServiceUser(t *testing.T) {
	t.Parallel()
	d := newStateDir(t)
	d.serve(rootUser)
	d.requireOwnedByService("the first start")
	d.serve(serviceUser)
	for _, c := range []struct{ before, command string }{
		{"", "runs ls"},
		{"", "fold ls"},
		{"", "doctor"},
		{"rm postrider.db.epoch", "send counter r"},
		{"", "backup one.backup"},
		{"rm postrider.db.node postrider.db.relay", "restore postrider.db"},
		{"", "restore one.backup"},
		{"rm postrider.*", "restore one.backup"},
	} {
		d.shell(c.before)
		d.run(rootUser, strings.Fields(c.command)...)
		d.requireOwnedByService(c.command)
	}
	d.serve(serviceUser)
}

// A lock file that the service's user has replaced with a link must not make root write to another file.
func TestRootDoesNotWriteThroughALinkedLockFile(t *testing.T) {
	t.Parallel()
	d := newStateDir(t)
	d.serve(serviceUser)
	d.shell("echo precious > ../other; ln -sf ../other postrider.db.node")
	if out, err := d.command(rootUser, "restore", "postrider.db").CombinedOutput(); err == nil {
		t.Errorf("restore succeeded: %s", out)
	}
	if b, err := os.ReadFile(filepath.Join(d.path, "../other")); string(b) != "precious\n" {
		t.Errorf("the linked file holds %q, %v", b, err)
	}
}

// SQLite gives the -wal and -shm files the database's mode, and a read-only connection never removes them.
func TestReadingAReadOnlyDatabaseDoesNotLockTheServiceOut(t *testing.T) {
	t.Parallel()
	d := newStateDir(t)
	d.serve(serviceUser)
	for _, user := range []*syscall.Credential{serviceUser, rootUser} {
		d.shell("rm -f *-wal *-shm; chmod 444 *.db")
		d.run(user, "runs", "ls")
		d.run(user, "fold", "ls")
		d.shell("chmod 644 *.db")
		d.serve(serviceUser)
	}
}

func TestOtherUsersDoNotLockTheServiceOut(t *testing.T) {
	t.Parallel()
	d := newStateDir(t)
	d.serve(serviceUser)
	d.run(serviceUser, "backup", "one.backup")
	d.shell("rm -f *-wal *-shm; chmod 777 .; chmod 644 *.db one.backup")
	for _, command := range []string{"runs ls", "send counter r", "fold ls", "backup two.backup"} {
		cmd := d.command(otherUser, strings.Fields(command)...)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 3 || !strings.Contains(string(out), "belongs to user 61001") {
			t.Errorf("%s without write access: exit code %d\n%s", command, cmd.ProcessState.ExitCode(), out)
		}
	}
	d.run(otherUser, "runs", "ls", "--db", "one.backup") // a backup needs no side files
	d.serve(serviceUser)

	d.run(serviceUser, "runs", "ls") // leaves the side files, as a running node has them
	d.run(otherUser, "runs", "ls")

	d.shell("rm -f *-wal *-shm *.epoch *.node *.relay; chmod 664 *.db")
	d.run(groupMember, "restore", "postrider.db")
	d.run(groupMember, "runs", "ls")
	d.run(groupMember, "fold", "ls")
	d.serve(serviceUser)
}
