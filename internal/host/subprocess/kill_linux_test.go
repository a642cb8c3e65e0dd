package subprocess

import (
	"fmt"
	"io"
	"testing"

	"postrider/internal/test/testkit"
)

// timeout(1) gives its command a process group of its own.
func TestKillEndsTheGroupsOfDescendants(t *testing.T) {
	started := make(chan int, 1)
	p, err := Start(ShellCommand(`timeout 900 sh -c 'echo $$; exec sleep 900'; exit`), Options{
		ReadStdout: func(out io.Reader) {
			var pid int
			_, _ = fmt.Fscan(out, &pid)
			started <- pid
		},
		ReadStderr: func(io.Reader) {},
	})
	testkit.Must(t, err)

	pid := testkit.Receive(t, "the descendant starts", started)
	if _, ok := readStat(pid); !ok {
		t.Error("the descendant has not started")
	}
	p.Kill(t.Context())
	testkit.Eventually(t, "the descendant has ended", func() bool {
		s, ok := readStat(pid)
		return !ok || s.zombie
	})
}
