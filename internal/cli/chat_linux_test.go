package cli

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// openTerminal returns the two ends of a new pseudo-terminal.
func openTerminal(t testing.TB) (keyboard, terminal *os.File) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { keyboard.Close() })
	must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	must(err)
	t.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

func TestChatDiscardsWhatWasTypedBeforeAQuestion(t *testing.T) {
	n := startChatNode(t)
	keyboard, terminal := openTerminal(t)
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
