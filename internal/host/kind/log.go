package kind

import (
	"bufio"
	"errors"
	"io"
	"regexp"
	"strings"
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

func (p *process) readStderr(stderr io.Reader) {
	r := bufio.NewReaderSize(stderr, maxLogLine)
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

// logLine logs a line from the process, within the rate limit.
func (p *process) logLine(from logSource, text string) {
	if !p.logLimit.Allow(text, p.reportDropped) {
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

func (p *process) reportDropped(lines int, last string) {
	p.log.Warn("agent exceeded the log rate limit; lines dropped", "lines", lines, "last", last)
}
