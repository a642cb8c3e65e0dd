package chat

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/units"
)

// maxReadAhead limits the bytes of stdin that a console holds, and so the length of a line.
const maxReadAhead = 16 << 20

// console is chat's stdin and stdout. It polls stdin, because a goroutine that is blocked in a read could not be
// stopped.
type console struct {
	in       io.Reader
	fd       int // the descriptor of in; -1 if that is not a file
	terminal bool
	buffer   []byte // read, but not yet returned
	eof      bool

	out       io.Writer
	err       error // the first write error
	midLine   bool  // a prompt is waiting for its line
	lastPrint time.Time
}

func newConsole(in io.Reader, out io.Writer) *console {
	c := &console{in: in, fd: -1, out: out}
	if f, ok := in.(*os.File); ok {
		c.fd = int(f.Fd())
		c.terminal = term.IsTerminal(c.fd)
	}
	return c
}

func (c *console) print(text string) {
	if c.err == nil {
		_, c.err = io.WriteString(c.out, text)
	}
	c.midLine, c.lastPrint = !strings.HasSuffix(text, "\n"), time.Now()
}

// endLine ends the line of a prompt that got no input.
func (c *console) endLine() {
	if c.midLine {
		c.print("\n")
	}
}

func (c *console) silence() time.Duration { return time.Since(c.lastPrint) }

// printWrapped prints untrusted text, escaped and with a prefix on each line. It wraps long lines itself, because the
// terminal would put a part of the text in the first column, where it could pass for a prompt.
func (c *console) printWrapped(first, rest, text string) {
	c.endLine()
	width := 0
	if f, ok := c.out.(*os.File); ok {
		width, _, _ = term.GetSize(int(f.Fd())) // 0 unless it is a terminal
	}
	c.print(first + strings.Join(wrapColumns(cmdkit.Escape(text), width-len(first)), "\n"+rest) + "\n")
}

// wrapColumns splits text into lines of at most width columns, after a space if possible. It removes no character. It
// does not split if width is below 2.
func wrapColumns(text string, width int) (lines []string) {
	for start, afterSpace, used, i := 0, 0, 0, 0; ; {
		if i == len(text) || width < 2 {
			return append(lines, text[start:])
		}

		r, size := utf8.DecodeRuneInString(text[i:])
		if used++; r >= 0x1100 { // the first character that can be two columns wide
			used++
		}
		if used > width {
			i = cmp.Or(afterSpace, i)
			lines = append(lines, text[start:i])
			start, afterSpace, used = i, 0, 0
		} else if i += size; r == ' ' {
			afterSpace = i
		}
	}
}

// readMessage prompts for a line that is not blank. It returns io.EOF at the end of stdin.
func (c *console) readMessage(ctx context.Context) (string, error) {
	const prompt = "> "
	for {
		if c.terminal && !c.midLine {
			c.print(prompt)
		}
		line, ok, err := c.nextLine(prompt)
		if err == nil && !ok {
			err = c.wait(ctx)
		}
		if err != nil || strings.TrimSpace(line) != "" {
			return line, err
		}
	}
}

// nextLine returns a line that has been read, if there is one, or io.EOF if there will be none. Unless a terminal has
// echoed the line, nextLine prints it after the prefix, so that the output is a complete transcript.
func (c *console) nextLine(prefix string) (line string, ok bool, err error) {
	text, rest, found := bytes.Cut(c.buffer, []byte("\n"))
	switch {
	case found:
	case len(text) >= maxReadAhead:
		return "", false, cmdkit.Usagef("a line of stdin is longer than %s", units.RoughSize(maxReadAhead))
	case !c.eof:
		return "", false, nil
	case len(text) == 0:
		return "", false, io.EOF
	}

	c.buffer, line = rest, strings.TrimPrefix(strings.TrimSuffix(string(text), "\r"), "\ufeff")
	if !c.terminal {
		c.print(prefix + cmdkit.Escape(line) + "\n")
	}
	c.midLine = false
	return line, true, nil
}

// unread counts the lines that have been read but not returned.
func (c *console) unread() int {
	n := bytes.Count(c.buffer, []byte("\n"))
	if c.eof && len(c.buffer) > 0 && !bytes.HasSuffix(c.buffer, []byte("\n")) {
		n++
	}
	return n
}

// ended reports whether the console has stopped reading, so that a user cannot end a wait by closing stdin.
func (c *console) ended() bool { return c.eof || len(c.buffer) >= maxReadAhead }

// wait waits for one polling interval, or until it has read from stdin.
func (c *console) wait(ctx context.Context) error {
	if !c.ended() {
		_, err := c.read(cmdkit.WaitPoll)
		return cmp.Or(ctx.Err(), err)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(cmdkit.WaitPoll):
		return nil
	}
}

// read adds to the buffer what arrives within the timeout, and returns the number of bytes.
func (c *console) read(timeout time.Duration) (int, error) {
	if c.fd >= 0 {
		var fds unix.FdSet
		fds.Set(c.fd)
		// On macOS, poll does not support terminals.
		ready, err := unix.Select(c.fd+1, &fds, nil, nil, new(unix.NsecToTimeval(timeout.Nanoseconds())))
		if err != nil && !errors.Is(err, unix.EINTR) {
			return 0, fmt.Errorf("wait for stdin: %w", err)
		}
		if ready <= 0 {
			return 0, nil
		}
	}

	chunk := make([]byte, 64<<10)
	n, err := c.in.Read(chunk)
	c.buffer, c.eof = append(c.buffer, chunk[:n]...), errors.Is(err, io.EOF)
	if err != nil && !c.eof {
		return n, fmt.Errorf("read stdin: %w", err)
	}
	return n, nil
}

// discardTypedAhead drops what has been typed in a terminal, and reports whether there was anything.
func (c *console) discardTypedAhead() (discarded bool, err error) {
	if !c.terminal {
		return false, nil
	}

	mode, err := term.MakeRaw(c.fd) // makes an unfinished line readable
	if err != nil {
		return false, fmt.Errorf("discard typed text: %w", err)
	}
	for n := 1; n > 0 && err == nil && !c.ended(); {
		n, err = c.read(0)
	}

	c.eof = c.eof || bytes.IndexByte(c.buffer, 0) >= 0 // Linux stores a pending Ctrl-D as NUL
	discarded, c.buffer = len(bytes.Trim(c.buffer, "\x00")) > 0, nil
	return discarded, errors.Join(err, term.Restore(c.fd, mode))
}
