package kind

import (
	"bufio"
	"errors"
	"strings"
	"time"
)

func (p *process) readStderr() {
	r := bufio.NewReaderSize(p.stderr, maxLogLine)
	for {
		line, err := r.ReadSlice('\n')
		text := strings.TrimRight(string(line), "\r\n")
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = r.ReadSlice('\n')
		}
		if text != "" {
			p.lastStderr = text
			p.say(true, text)
		}
		if err != nil {
			return
		}
	}
}

// say passes a line of the process on to the log. One that chatters must not fill the disk with it: what is too much is
// left out, and counted.
func (p *process) say(stderr bool, text string) {
	p.logMu.Lock()
	defer p.logMu.Unlock()
	if now := time.Now(); now.Sub(p.logSince) >= time.Second {
		p.leftOut()
		p.logSince, p.logLines = now, 0
	}
	if p.logLines++; p.logLines > maxLogRate {
		if p.logLeft++; p.logLeft == 1 { // it may say no more for long
			p.logTimer = time.AfterFunc(time.Second, func() {
				p.logMu.Lock()
				defer p.logMu.Unlock()
				p.leftOut()
			})
		}
		p.logLast = text
		return
	}
	if stderr {
		p.log.Info("agent stderr", "text", text)
		return
	}
	p.log.Info("agent log", "text", text)
}

// leftOut tells what say kept from the log; logMu is held.
func (p *process) leftOut() {
	if p.logLeft > 0 {
		p.logTimer.Stop()
		p.log.Warn("agent wrote too many log lines; some are left out", "lines", p.logLeft, "last", p.logLast)
		p.logLeft = 0
	}
}
