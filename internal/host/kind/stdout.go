package kind

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"postrider/agent"
	"postrider/internal/errcode"
)

// errProtocol is wrapped by every protocol error.
var errProtocol = errors.New("protocol error")

func (p *process) readStdout(stdout io.Reader) {
	reading, wakeAll := context.WithCancel(context.Background())
	defer wakeAll()
	p.reading = reading

	r := bufio.NewReaderSize(stdout, 64<<10)
	for {
		line, err := readLine(r, maxFrame)
		if err == nil {
			p.decoding.Store(true)
			err = p.handleLine(line)
			p.decoding.Store(false)
		}
		if errors.Is(err, errProtocol) {
			// Further output cannot be trusted. Discard it, so that the process does not block before it handles SIGTERM.
			p.deliver(result{fault: err})
			wakeAll()
			_, _ = io.Copy(io.Discard, r)
			return
		}
		if err != nil {
			if line = trimBOM(line); meantAsJSON(line) {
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
	if p.importing {
		b = p.skipImportOutput(b)
	}
	if b = trimBOM(b); !meantAsJSON(b) {
		p.handleText(b)
		return nil
	}

	var previous []byte
	if step := p.stepInFlight(); step != nil {
		previous = step.State
	}
	r, err := agent.DecodeReplyAfter(b, previous)
	switch {
	case err != nil && r.ID == "":
		if p.handleNotice(b) {
			return nil
		}
		return fmt.Errorf("%w: %w in the line %s; a line that starts like a JSON object must be a reply, so write other JSON to stderr",
			errProtocol, err, quote(b))
	case r.Log != nil:
		p.logLine(fromLogField, p.stepInFlight(), (*r.Log)[:min(len(*r.Log), maxLogLine)])
		return nil
	}
	c := p.inFlight()
	switch {
	case c == nil || c.id != r.ID:
		if c != nil {
			c.staleID.Store(&r.ID)
		}
		p.log.Debug("stale reply dropped", "line", quote(b))
	case err != nil:
		p.deliver(result{err: fmt.Errorf("%w: %w in the line %s", errcode.ErrInvalidEffects, err, quote(b))})
	case r.Heartbeat:
		select {
		case c.heartbeat <- struct{}{}:
		default:
		}
	case r.Error != nil:
		p.deliver(result{err: r.Error})
	case p.resident.Load() && c.step.Replay == "":
		p.deliver(result{effects: r.Effects, until: p.noteReply(c.step.Tenant+"/"+c.step.Run, r.Defer)})
	default:
		p.deliver(result{effects: r.Effects})
	}
	return nil
}

// skipImportOutput logs what precedes an app's first reply, and returns the rest of the line. Until the SDK takes stdout
// over, any module may write anything there, but none knows the ID of the step.
func (p *process) skipImportOutput(line []byte) (rest []byte) {
	start := len(line)
	if c := p.inFlight(); c != nil {
		if r, _ := agent.DecodeReply(trimBOM(line)); r.ID == c.id {
			start = 0
		} else if i := bytes.Index(line, []byte(`{"id":"`+c.step.Tenant+"/"+c.step.Run+"/"+c.step.Branch)); i >= 0 {
			start = i // the output had no newline
		}
	}

	p.handleText(line[:start])
	p.importing = start == len(line)
	return line[start:]
}

func trimBOM(b []byte) []byte { return bytes.TrimPrefix(b, []byte("\ufeff")) }

// readLine returns the next line, without its line feed, in a new slice. If the line is longer than limit, readLine stops
// buffering it and returns a protocol error that quotes its start.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	if _, err := r.Peek(1); err != nil { // an idle process must not hold a buffer
		return nil, err
	}
	line := buffers.Get().(*[]byte)
	defer buffers.Put(line)

	for *line = (*line)[:0]; ; {
		part, err := r.ReadSlice('\n')
		if *line = append(*line, bytes.TrimSuffix(part, []byte("\n"))...); len(*line) > limit {
			return nil, fmt.Errorf("%w: line longer than %d bytes: %s", errProtocol, limit, quote(*line))
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return bytes.Clone(*line), err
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
