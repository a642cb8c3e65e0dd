package agenthost

import (
	"bufio"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// The agent ignores EOF on stdin, so only the kernel's parent-death signal can stop it when the node dies.
func TestAKilledNodeLeavesNoAgentBehind(t *testing.T) {
	t.Parallel()
	fifo := newLivenessFIFO(t)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "POSTRIDER_TEST_PROGRAM=node", "HOLD="+fifo.path, "NODE_COMMAND="+odd("silent"))
	testkit.Must(t, cmd.Start())
	testkit.Must(t, fifo.r.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	line := waitHeld(t, fifo)
	if line != "held\n" {
		t.Errorf("read %q", line)
	}
	testkit.Must(t, cmd.Process.Signal(syscall.SIGKILL))
	_ = cmd.Wait()
	if b, err := bufio.NewReader(fifo.r).ReadByte(); err == nil || os.IsTimeout(err) {
		t.Errorf("the agent is still running: read %q, %v", b, err)
	}
}

// waitHeld reads the first line from the FIFO. It polls, because reads return EOF until a writer has opened the FIFO.
func waitHeld(t *testing.T, h livenessFIFO) string {
	t.Helper()
	b := make([]byte, 5)
	var n int
	testkit.Eventually(t, "the agent to open the fifo", func() bool {
		n, _ = h.r.Read(b)
		return n > 0
	})
	return string(b[:n])
}
