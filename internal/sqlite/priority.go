package sqlite

import (
	"runtime"
	"sync"
	"time"
)

const (
	leastQuiet = 5 * time.Millisecond
	longestWay = 10 * time.Millisecond
	hop        = 500 * time.Microsecond // from an input's commit to its claim, and from that to its step
)

// way is the right of way of writes over work in bulk. Go knows no priorities: beside a relay that fills all processors, the
// three commits from an input to its step take twice as long, and at p99 four times.
//
// Writes have it after a quiet time, and for no longer than that was. So bulk keeps about half of the time at the least, and loses
// nothing to writes that never pause, or hang.
type way struct {
	mu      sync.Mutex
	writing int
	left    time.Time // when the last write was answered
	until   time.Time
}

func (w *way) enter() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing++; w.writing > 1 {
		return
	}
	if quiet := time.Since(w.left); quiet >= leastQuiet {
		w.until = time.Now().Add(min(quiet, longestWay))
	}
}

func (w *way) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing--
	w.left = time.Now()
}

// taken says for how long at least.
func (w *way) taken() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.writing > 0 {
		return min(hop, time.Until(w.until))
	}
	return min(hop-time.Since(w.left), time.Until(w.until))
}

// GiveWay is for who works in bulk, between two pieces of less than a millisecond: it lets this process's writes have the
// processor, for 10 ms at the most. No write ever waits for the caller.
func (s *Store) GiveWay() {
	runtime.Gosched()
	for d := s.way.taken(); d > 0; d = s.way.taken() {
		<-time.After(d)
	}
}
