package kind

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"postrider/agent"
)

// errFault is in every protocol error.
var errFault = errors.New("protocol error")

func (p *process) readStdout() {
	r := bufio.NewReaderSize(p.stdout, 64<<10)
	for {
		line, err := readLine(r, maxFrame)
		if err == nil {
			err = p.line(line)
		}
		if errors.Is(err, errFault) {
			// Nothing it says can be trusted now. Reading on keeps it from blocking before it sees TERM.
			p.report(answer{fault: err})
			_, _ = io.Copy(io.Discard, r)
			return
		}
		if err != nil {
			p.unfinished = line[:min(len(line), maxQuote+1)]
			return
		}
	}
}

// line takes one line of stdout. An error is a protocol error.
func (p *process) line(b []byte) error {
	r, err := agent.DecodeReply(b)
	switch {
	case err != nil && r.ID == "":
		return fmt.Errorf("%w: %w in the line %s", errFault, err, cut(b))
	case r.Log != nil:
		p.say(false, (*r.Log)[:min(len(*r.Log), maxLogLine)])
		return nil
	}
	p.mu.Lock()
	c := p.call
	p.mu.Unlock()
	switch {
	case c == nil || c.id != r.ID:
		p.stale.Add(1)
		if c != nil {
			c.other.Store(&r.ID)
		}
		p.log.Debug("stale reply dropped", "line", cut(b))
	case err != nil:
		p.report(answer{err: fmt.Errorf("invalid effects: %w in the line %s", err, cut(b))})
	case r.Heartbeat:
		select {
		case c.beat <- struct{}{}:
		default:
		}
	case r.Error != nil:
		p.report(answer{err: r.Error})
	default:
		p.report(answer{effects: r.Effects})
	}
	return nil
}

// readLine returns a line without its line feed, in memory of its own. Of a line longer than limit it returns the start
// and a protocol error, and never holds more.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		part = bytes.TrimSuffix(part, []byte("\n"))
		if len(line)+len(part) > limit {
			line = append(line, part...)
			return nil, fmt.Errorf("%w: a line longer than %d bytes: %s", errFault, limit, cut(line))
		}
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// cut quotes an agent's bytes for an error message.
func cut(b []byte) string {
	if len(b) > maxQuote {
		return fmt.Sprintf("%q…", b[:maxQuote])
	}
	return fmt.Sprintf("%q", b)
}
