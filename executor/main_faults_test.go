//go:build faults

package executor

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func init() {
	runChild = func() {
		path := os.Getenv("POSTRIDER_TEST_DATABASE")
		switch role := os.Getenv("POSTRIDER_TEST_CHILD"); role {
		case "step", "rewind", "retention":
			transactionChild(path, role)
		case "inputs":
			inputsChild(path)
		case "requeue", "drop":
			adminChild(path, role)
		case "recovery":
			recoveryChild(path)
		}
	}
}

// spawn runs this test binary on n's database in one of runChild's roles. The child must succeed or die of SIGKILL.
func (n *node) spawn(t *testing.T, role string, env ...string) (killed bool, output string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(append(os.Environ(), "POSTRIDER_TEST_DATABASE="+n.path, "POSTRIDER_TEST_CHILD="+role), env...)
	out, err := cmd.CombinedOutput()
	exit, ok := errors.AsType[*exec.ExitError](err)
	killed = ok && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
	if err != nil && !killed {
		t.Fatalf("child: %v\n%s", err, out)
	}
	return killed, string(out)
}

// snapshot closes the node's database and returns its content.
func (n *node) snapshot(t *testing.T) snapshot {
	t.Helper()
	s, err := closeAndSnapshot(n.store)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func kill() {
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		panic(err)
	}
	select {}
}

type panicTester struct{}

func (panicTester) Helper() {}

func (panicTester) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func (panicTester) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
