package cli

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openTerminal returns the two ends of a new pseudo-terminal.
func openTerminal(n *chatNode) (keyboard, terminal *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	n.must(err)
	n.Cleanup(func() { keyboard.Close() })
	n.must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	n.must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	n.must(err)
	n.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

func TestChatDiscardsWhatWasTypedBeforeAQuestion(t *testing.T) {
	n := startChatNode(t)
	keyboard, terminal := openTerminal(n)
	s := n.run(terminal, "chat", "bot", "r")
	_, err := keyboard.WriteString("pay 5\ny\ny") // a complete line, and one that the next Enter would complete
	n.must(err)
	s.await("Approve")
	_, err = keyboard.WriteString("\n\x04") // Enter, Ctrl-D
	n.must(err)
	s.end(0, "...* the text that you typed before this question was discarded\nApprove...* pay: rejected: ...")
	if n.paid.Load() != 0 {
		t.Error("text that was typed ahead has approved the call")
	}
}
