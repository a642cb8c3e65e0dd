package sqlite

import (
	"runtime"
	"sync"
	"time"
)

const (
	minIdle     = 2 * time.Millisecond
	maxPriority = 10 * time.Millisecond
	writeGap    = time.Millisecond // expected gap between the commits of an input and its step
)

// writePriority gives foreground writes priority over bulk work. Goroutines have no priorities: beside a relay that uses
// every processor, the commits from an input to its step take twice as long, and four times as long at p99.
//
// Writes get priority only after an idle period, and for no longer than that period lasted. Bulk work therefore keeps at
// least about half of the time, and loses none to writes that hang or never pause.
type writePriority struct {
	mu        sync.Mutex
	writing   int
	lastWrite time.Time // when the last write returned
	until     time.Time
}

func (w *writePriority) enter() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing++; w.writing > 1 {
		return
	}
	if idle := time.Since(w.lastWrite); idle >= minIdle {
		w.until = time.Now().Add(min(idle, maxPriority))
	}
}

func (w *writePriority) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing--
	w.lastWrite = time.Now()
}

// remaining returns how long bulk work should wait before it checks again. Zero or less means that it may run.
func (w *writePriority) remaining() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing > 0 {
		return min(writeGap, time.Until(w.until))
	}
	return min(writeGap-time.Since(w.lastWrite), time.Until(w.until))
}

// GiveWay yields the processor to this process's foreground writes for at most 10 ms. Bulk work should call it between
// chunks that take less than a millisecond each. No write ever waits for the caller.
func (s *Store) GiveWay() {
	runtime.Gosched()
	for d := s.priority.remaining(); d > 0; d = s.priority.remaining() {
		<-time.After(d)
	}
}
