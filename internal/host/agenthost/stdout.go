package agenthost

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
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
		} else if errors.Is(err, errProtocol) && p.isResidentReply(line) {
			err = p.refuseLongReply(r)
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

	if p.resident.Load() && p.handleWake(b) {
		return nil
	}

	var previous []byte
	if step := p.stepInFlight(); step != nil {
		previous = step.State
	}
	r, err := agent.DecodeReplyAfter(b, previous)
	if err != nil && p.isResidentReply(b) { // such as one that is nested too deeply
		r.ID = leadingID(b)
	}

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
		r.Error.Exhausted = r.Error.Exhausted && p.confirmsExhaustion(c.step)
		p.deliver(result{err: r.Error})
	case p.resident.Load() && c.step.Replay == "":
		p.deliver(p.noteReply(c.step, r))
	default:
		p.deliver(result{effects: r.Effects})
	}
	return nil
}

// isResidentReply reports whether a line begins as the resident process's reply to the step in flight. A defect in the
// rest fails only that step, because replacing the process would interrupt the functions of all runs.
func (p *process) isResidentReply(line []byte) bool {
	c := p.inFlight()
	return p.resident.Load() && c != nil && leadingID(line) == c.id
}

// leadingID returns the ID with which an SDK begins each reply, or "".
func leadingID(line []byte) string {
	rest, ok := bytes.CutPrefix(line, []byte(`{"id":`))
	if !ok {
		return ""
	}
	id, _, _ := rawjson.StringAt(rest, 0) // nil after an error
	return string(id)
}

// refuseLongReply discards the rest of a reply that readLine has cut off, and fails its step.
func (p *process) refuseLongReply(r *bufio.Reader) error {
	err := bufio.ErrBufferFull
	for errors.Is(err, bufio.ErrBufferFull) {
		_, err = r.ReadSlice('\n')
	}
	if err != nil {
		return err
	}

	p.importing = false
	p.deliver(result{err: fmt.Errorf("%w: the reply is longer than %d bytes %s", errcode.ErrInvalidEffects,
		maxFrame, errcode.Fixed.Advice())})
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
// before the line feed, and returns the line's start with a protocol error.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	if _, err := r.Peek(1); err != nil { // an idle process must not hold a buffer
		return nil, err
	}
	line := buffers.Get().(*[]byte)
	defer buffers.Put(line)

	for *line = (*line)[:0]; ; {
		part, err := r.ReadSlice('\n')
		if *line = append(*line, bytes.TrimSuffix(part, []byte("\n"))...); len(*line) > limit {
			_ = r.UnreadByte() // cannot fail after a read
			start := bytes.Clone((*line)[:min(len(*line), maxLogLine)])
			return start, fmt.Errorf("%w: line longer than %d bytes: %s %s",
				errProtocol, limit, quote(start), errcode.Fixed.Advice())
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
