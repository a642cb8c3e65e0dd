package subprocess

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"postrider/internal/test/testkit"
)

// An exited child that its supervisor has not yet waited for keeps its status, and does not hide an orphan permanently.
func TestReaperLeavesExitStatusesToSupervisors(t *testing.T) {
	discard := func(r io.Reader) { _, _ = io.Copy(io.Discard, r) }
	awaitExit := func(pid int) { _ = unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil) }

	release := make(chan struct{})
	p, err := Start(ShellCommand("exit 7"), Options{ReadStdout: discard, ReadStderr: discard, OnStart: func(*Process) { <-release }})
	testkit.Must(t, err)
	orphan := exec.Command("true") // nothing waits for it
	testkit.Must(t, orphan.Start())
	awaitExit(p.PID)
	awaitExit(orphan.Process.Pid)

	for reapOrphan() {
	}
	defer ReapOrphans(nil)()
	close(release)

	if <-p.Done; p.Status() != "exit status 7" {
		t.Errorf("got %s, want exit status 7", p.Status())
	}
	testkit.Eventually(t, "the orphan is reaped", func() bool { return unix.Kill(orphan.Process.Pid, 0) != nil })
}

func TestReaperSparesChildrenThatExitAtOnce(t *testing.T) {
	exited := make(chan os.Signal, 1)
	signal.Notify(exited, unix.SIGCHLD)
	defer signal.Stop(exited)
	defer ReapOrphans(exited)()

	var workers sync.WaitGroup
	for status := range 8 {
		workers.Go(func() {
			for range 25 {
				want := fmt.Sprintf("exit status %d: ", status)
				if got := runWithInput(t, ShellCommand(fmt.Sprint("exit ", status)), ""); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
		})
	}
	workers.Wait()
}
