package kind

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"postrider/agent"
)

// errProtocol is wrapped by every protocol error.
var errProtocol = errors.New("protocol error")

func (p *process) readStdout() {
	r := bufio.NewReaderSize(p.stdout, 64<<10)
	for {
		line, err := readLine(r, maxFrame)
		if err == nil {
			err = p.handleLine(line)
		}
		if errors.Is(err, errProtocol) {
			// Further output cannot be trusted. Discard it, so that the process does not block before it handles SIGTERM.
			p.deliver(result{fault: err})
			_, _ = io.Copy(io.Discard, r)
			return
		}
		if err != nil {
			if line = trimBOM(line); startsJSONObject(line) {
				p.partialLine = line[:min(len(line), maxQuote+1)]
			} else {
				p.handleText(line)
			}
			return
		}
	}
}

// handleLine dispatches one line of stdout. Any error is a protocol error.
func (p *process) handleLine(b []byte) error {
	if b = trimBOM(b); !startsJSONObject(b) {
		p.handleText(b)
		return nil
	}
	r, err := agent.DecodeReply(b)
	switch {
	case err != nil && r.ID == "":
		return fmt.Errorf("%w: %w in the line %s; a line that starts like a JSON object must be a reply, so write other JSON to stderr",
			errProtocol, err, quote(b))
	case r.Log != nil:
		p.logLine(fromLogField, (*r.Log)[:min(len(*r.Log), maxLogLine)])
		return nil
	}
	c := p.inFlight()
	switch {
	case c == nil || c.id != r.ID:
		p.stale.Add(1)
		if c != nil {
			c.staleID.Store(&r.ID)
		}
		p.log.Debug("stale reply dropped", "line", quote(b))
	case err != nil:
		p.deliver(result{err: fmt.Errorf("invalid effects: %w in the line %s", err, quote(b))})
	case r.Heartbeat:
		select {
		case c.heartbeat <- struct{}{}:
		default:
		}
	case r.Error != nil:
		p.deliver(result{err: r.Error})
	default:
		p.deliver(result{effects: r.Effects})
	}
	return nil
}

func trimBOM(b []byte) []byte { return bytes.TrimPrefix(b, []byte("\ufeff")) }

// startsJSONObject reports whether a line starts with a brace and a double quote, as every reply does. The objects that
// Python, Node.js and Go print for debugging do not.
func startsJSONObject(line []byte) bool {
	const space = " \t\r"
	rest, ok := bytes.CutPrefix(bytes.TrimLeft(line, space), []byte("{"))
	return ok && bytes.HasPrefix(bytes.TrimLeft(rest, space), []byte(`"`))
}

// handleText logs a line of plain text. The line may have been meant as the reply, so the step in flight keeps it for its
// error. A reply inside the line is never accepted, because it cannot be told from a debug copy of a draft.
func (p *process) handleText(line []byte) {
	if line = bytes.TrimRight(line, " \t\r"); len(line) == 0 {
		return
	}
	p.logLine(fromStdout, string(line[:min(len(line), maxLogLine)]))
	c := p.inFlight()
	if c == nil {
		return
	}
	hasID := bytes.Contains(line, []byte(c.id))
	if kept := c.text.Load(); hasID || kept == nil || !kept.hasID {
		c.text.Store(&textLine{quote(line), hasID})
	}
	if brace := bytes.IndexByte(line, '{'); hasID && brace > 0 && !p.warnedOfPrefix {
		if r, err := agent.DecodeReply(line[brace:]); err == nil && r.ID == c.id {
			p.warnedOfPrefix = true
			p.log.Warn("a reply after plain text on the same line is ignored; end debug output with a newline", "line", quote(line))
		}
	}
}

// readLine returns the next line, without its line feed, in a new slice. If the line is longer than limit, readLine stops
// buffering it and returns a protocol error that quotes its start.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		part = bytes.TrimSuffix(part, []byte("\n"))
		if len(line)+len(part) > limit {
			line = append(line, part...)
			return nil, fmt.Errorf("%w: line longer than %d bytes: %s", errProtocol, limit, quote(line))
		}
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// quote truncates and quotes an agent's output for an error message.
func quote(b []byte) string {
	if len(b) > maxQuote {
		return fmt.Sprintf("%q…", b[:maxQuote])
	}
	return fmt.Sprintf("%q", b)
}
