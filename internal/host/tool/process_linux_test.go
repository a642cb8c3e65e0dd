package tool

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

// awaitExit waits until a process is gone or a zombie, which a container may never reap.
func awaitExit(t *testing.T, pid int) {
	t.Helper()
	testkit.Eventually(t, "the process to exit", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

func TestInterruptedExecLeavesNoProcess(t *testing.T) {
	t.Parallel()
	for _, ending := range []string{"wait", "kill -KILL $$"} {
		tool, dir := shell(t, `trap '' TERM; sleep 180 & echo $! >pid; `+ending)
		done, cancel := start(t, tool, "t", "")
		pid := awaitPID(t, dir, "pid")
		if ending == "wait" {
			cancel()
		}
		expect(t, testkit.Receive(t, "the call", done), "uncertain: ~")
		awaitExit(t, pid)
	}
}

func TestKilledNodeLeavesNoToolBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "POSTRIDER_TEST_PROGRAM=node", "COMMAND=echo $$ >'"+dir+"/pid'; exec sleep 180")
	testkit.Must(t, cmd.Start())
	pid := awaitPID(t, dir, "pid")
	cmd.Process.Kill()
	cmd.Wait()
	awaitExit(t, pid)
}

// The shell stands for a launcher such as npx, which ignores EOF and has children of its own.
func TestCloseEndsTheProcessGroupOfAnMCPServer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s, _ := loadServer(t, map[string]any{"command": "sh", "cwd": dir, "args": []string{"-c", `trap '' TERM; sleep 180 & echo $! >pid; wait`}})
	done, _ := start(t, s, "s.echo", "")
	pid := awaitPID(t, dir, "pid")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Close(ctx)
	awaitExit(t, pid)
	expect(t, testkit.Receive(t, "the call", done), "outage: ~shut down")
	expect(t, outcome(nil, s.Ready(t.Context())), "outage: ~shut down")
}
