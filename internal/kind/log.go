package kind

import (
	"bufio"
	"errors"
	"regexp"
	"strings"
	"time"
)

// logSource says how a process wrote a line for the log.
type logSource int

const (
	fromStderr   logSource = iota
	fromStdout             // plain text
	fromLogField           // {"log": "text"}
)

// crashDetail matches the lines that Node.js writes after the message of an uncaught exception.
var crashDetail = regexp.MustCompile(`^(\s|\}$|Node\.js v\d)`)

func (p *process) readStderr() {
	r := bufio.NewReaderSize(p.stderr, maxLogLine)
	for {
		line, err := r.ReadSlice('\n')
		text := strings.TrimRight(string(line), "\r\n")
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = r.ReadSlice('\n')
		}
		if text != "" {
			if p.lastStderr == "" || !crashDetail.MatchString(text) {
				p.lastStderr = text
			}
			p.logLine(fromStderr, text)
		}
		if err != nil {
			return
		}
	}
}

// logLine logs a line from the process. Lines beyond maxLogRate per second are dropped and counted, so that a noisy agent
// cannot fill the disk.
func (p *process) logLine(from logSource, text string) {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	if now := time.Now(); now.Sub(p.logWindowStart) >= time.Second {
		p.reportDropped()
		p.logWindowStart, p.logLines = now, 0
	}
	if p.logLines++; p.logLines > maxLogRate {
		if p.logDropped++; p.logDropped == 1 { // report on a timer, because the next line may not come for a long time
			p.logTimer = time.AfterFunc(time.Second, func() {
				p.logMu.Lock()
				defer p.logMu.Unlock()
				p.reportDropped()
			})
		}
		p.logLastDropped = text
		return
	}
	switch from {
	case fromStderr:
		p.log.Info("agent stderr", "text", text)
	case fromStdout:
		p.log.Info("agent stdout", "text", text)
	case fromLogField:
		p.log.Info("agent log", "text", text)
	}
}

// reportDropped logs how many lines logLine has dropped. The caller holds logMu.
func (p *process) reportDropped() {
	if p.logDropped > 0 {
		p.logTimer.Stop()
		p.log.Warn("agent exceeded the log rate limit; lines dropped", "lines", p.logDropped, "last", p.logLastDropped)
		p.logDropped = 0
	}
}
