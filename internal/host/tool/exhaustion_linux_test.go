package tool

import (
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"postrider/internal/test/testkit"
)

// lowerLimitOfFiles leaves a process only a few more descriptors.
func lowerLimitOfFiles(t *testing.T, pid int) {
	t.Helper()
	open, err := os.ReadDir("/proc/" + strconv.Itoa(pid) + "/fd")
	testkit.Must(t, err)
	limit := uint64(len(open) + 6)
	testkit.Must(t, unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: limit}, nil))
}

func TestStdioServerAtItsLimitOfFilesIsDrainedAndReplaced(t *testing.T) {
	t.Parallel()
	s, dir, _ := stdioServer(t, "sdk", "")
	ready(t, s)
	expect(t, call(t, s, "s.fail", "{}"), "error: no funds")
	ready(t, s)
	count(t, dir, "starts", 1)

	slow, _ := start(t, s, "s.slow", "")
	testkit.Eventually(t, "the slow call has started", func() bool { return len(recorded(dir, "slow")) == 1 })
	lowerLimitOfFiles(t, s.current.child.PID)
	expect(t, call(t, s, "s.fail", "{}"), "error: no funds")

	first := s.current
	replaced := make(chan error, 1)
	go func() { replaced <- s.Ready(bounded(t)) }()
	testkit.Receive(t, "the session ends", first.ended)
	appendLine(dir, "release", "now")
	testkit.Must(t, testkit.Receive(t, "the next process", replaced))

	expect(t, testkit.Receive(t, "the slow call", slow), `ok: "finally"`)
	count(t, dir, "starts", 2)
}

func TestServerThatIsExhaustedAfterReadyGetsNoCall(t *testing.T) {
	t.Parallel()
	s, dir, _ := stdioServer(t, "sdk", "")
	ready(t, s)
	lowerLimitOfFiles(t, s.current.child.PID)
	expect(t, call(t, s, "s.fail", "{}"), "error: no funds")

	expect(t, call(t, s, "s.fail", "{}"), "error: no funds")
	count(t, dir, "starts", 2)
}
