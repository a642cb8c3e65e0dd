package agenthost

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"sync"

	"postrider/agent"
	"postrider/internal/host/subprocess"
)

// maxStderrTail is the least number of bytes that are kept from the end of a step's stderr. The executor stores fewer.
const maxStderrTail = 32 << 10

// costlyReplays begins a hint that an SDK writes once in each process. The pool logs it only once.
const costlyReplays = "workflow.costly_replays: "

// crashDetail matches the lines that Node.js writes after the message of an uncaught exception.
var crashDetail = regexp.MustCompile(`^(\s|\}$|Node\.js v\d)`)

// stderrState attributes a process's stderr to its steps. Stderr and stdout are separate pipes, so a reply can be read
// before a line that was written earlier. Each step therefore catches up with stderr when it begins and when it ends.
// TestStderrBeforeAReplyNamesItsRun.
type stderrState struct {
	feed *subprocess.StderrFeed

	mu   sync.Mutex
	step *agent.Step // nil between steps
	line []byte      // the start of an unfinished line
	tail []byte      // the end of the output since the step began; in the first step, since the process started
}

// stderrError is the failure of a step, with the end of the stderr that the process wrote during that step.
type stderrError struct {
	error
	stderr string
}

func (e *stderrError) Unwrap() error { return e.error }

// ErrorDetail gives the executor the equivalent of agent.Error.Detail.
func (e *stderrError) ErrorDetail() string { return e.stderr }

func (p *process) readStderr(stderr io.Reader) {
	p.stderr.feed.Run(stderr)

	p.stderr.mu.Lock()
	defer p.stderr.mu.Unlock()
	p.endStderrLine()
}

// handleStderr logs the lines that b completes.
func (p *process) handleStderr(b []byte) {
	s := &p.stderr
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.tail = append(s.tail, b...); len(s.tail) > 2*maxStderrTail {
		s.tail = append(s.tail[:0], s.tail[len(s.tail)-maxStderrTail:]...)
	}

	for part := range bytes.Lines(b) {
		s.line = append(s.line, part[:min(len(part), maxLogLine-len(s.line))]...)
		if part[len(part)-1] == '\n' {
			p.endStderrLine()
		}
	}
}

// endStderrLine logs the current line, even if it is unfinished. The caller holds p.stderr.mu.
func (p *process) endStderrLine() {
	text := strings.TrimRight(string(p.stderr.line), "\r\n")
	p.stderr.line = p.stderr.line[:0]
	if text == "" {
		return
	}
	if after, ok := strings.CutPrefix(text, costlyReplays); ok {
		if _, logged := p.hints.LoadOrStore(text, true); !logged {
			p.log.Warn("a workflow's replays are costly", "hint", after)
		}
		return
	}

	if p.lastStderr == "" || !crashDetail.MatchString(text) {
		p.lastStderr = text
	}
	p.logLine(fromStderr, p.stderr.step, text)
}

// beginStderr attributes the further stderr to a step. The first step also gets the output of the process's start for its
// error, because a syntax error is written there.
func (p *process) beginStderr(step *agent.Step) {
	s := &p.stderr
	s.feed.CatchUp(p.child)

	s.mu.Lock()
	defer s.mu.Unlock()
	if p.served {
		p.endStderrLine()
		s.tail, p.lastStderr = s.tail[:0], ""
	}
	s.step = step
}

// endStderr logs the rest of a step's stderr. If the step has failed, and the agent has not reported that itself, it adds
// the stderr to the error in a.
func (p *process) endStderr(a *result) {
	s := &p.stderr
	s.feed.CatchUp(p.child)

	s.mu.Lock()
	defer s.mu.Unlock()
	p.endStderrLine()
	s.step = nil

	switch {
	case a.fault != nil:
		a.fault = &stderrError{a.fault, string(s.tail)}
	case a.err != nil && !isFromAgent(a.err):
		a.err = &stderrError{a.err, string(s.tail)}
	}
}
