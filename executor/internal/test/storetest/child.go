package storetest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// Spawn runs this test binary on the database at path, in a role that its TestMain gets from Child. The child must succeed
// or die of SIGKILL.
func Spawn(t *testing.T, path, role string, env ...string) (killed bool, output string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(append(os.Environ(), "POSTRIDER_TEST_DATABASE="+path, "POSTRIDER_TEST_CHILD="+role), env...)
	out, err := cmd.CombinedOutput()
	exit, ok := errors.AsType[*exec.ExitError](err)
	killed = ok && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
	if err != nil && !killed {
		t.Fatalf("child: %v\n%s", err, out)
	}
	return killed, string(out)
}

// Child returns the arguments of the Spawn that started this process. Otherwise they are empty.
func Child() (path, role string) {
	return os.Getenv("POSTRIDER_TEST_DATABASE"), os.Getenv("POSTRIDER_TEST_CHILD")
}

// Kill ends this process with SIGKILL.
func Kill() {
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		panic(err)
	}
	select {}
}
