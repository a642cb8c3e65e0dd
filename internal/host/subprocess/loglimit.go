package subprocess

import (
	"sync"
	"time"
)

// MaxLogRate is the number of lines logged per process and second.
const MaxLogRate = 200

// LogLimit drops and counts the lines of a child process beyond MaxLogRate per second, so that a noisy program cannot
// fill the disk. It is safe for concurrent use.
type LogLimit struct {
	mu          sync.Mutex
	windowStart time.Time // start of the current one-second window
	lines       int       // lines in the current window
	dropped     int       // lines dropped since the last report
	lastDropped string
	report      func(lines int, last string)
	timer       *time.Timer
}

// Allow reports whether the line may be logged. If not, report later receives the number of dropped lines and the last
// one.
func (l *LogLimit) Allow(line string, report func(lines int, last string)) bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	if now := time.Now(); now.Sub(l.windowStart) >= time.Second {
		l.flush()
		l.windowStart, l.lines = now, 0
	}
	if l.lines++; l.lines <= MaxLogRate {
		return true
	}

	if l.dropped++; l.dropped == 1 { // report on a timer, because the next line may not come for a long time
		l.timer = time.AfterFunc(time.Second, l.Flush)
	}
	l.lastDropped, l.report = line, report
	return false
}

// Flush reports the dropped lines now. Call it after the last line.
func (l *LogLimit) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flush()
}

func (l *LogLimit) flush() {
	if l.dropped > 0 {
		l.timer.Stop()
		l.report(l.dropped, l.lastDropped)
		l.dropped = 0
	}
}
