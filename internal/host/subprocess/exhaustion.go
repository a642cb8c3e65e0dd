package subprocess

import (
	"sync"
	"time"

	"postrider/internal/retry"
)

const (
	// countInterval is the time between two counts of the open files, while no request fails.
	countInterval = 10 * time.Second

	// minLifetime applies to a process that follows an exhausted one. It equals the interval of retry.Throttle.
	minLifetime = time.Minute
)

// exhaustion records whether a process has run out of file descriptors or memory, as one with a leak eventually does.
// Such a process keeps answering, but every request fails. Drivers hide the system's error in their own, so the
// descriptors are counted. A failed allocation leaves no trace, so the process must report that.
type exhaustion struct {
	mu        sync.Mutex
	started   time.Time
	countedAt time.Time
	reason    string
}

// NoteFailure records a failed request. exhausted says that the process has blamed a lack of descriptors or memory.
func (p *Process) NoteFailure(exhausted bool) {
	x := &p.exhaustion
	x.mu.Lock()
	defer x.mu.Unlock()

	x.countedAt = time.Time{}
	if exhausted {
		x.reason = "it has run out of memory or file descriptors"
	}
}

// NeedsReplacing returns why the process should get no further request, or "". Its successors must use the same throttle
// and name, so that a program that is exhausted from its start is replaced only once a minute.
func (p *Process) NeedsReplacing(throttle *retry.Throttle, name string) (reason string) {
	x := &p.exhaustion
	x.mu.Lock()
	defer x.mu.Unlock()

	if x.reason == "" && time.Since(x.countedAt) >= countInterval {
		if x.countedAt = time.Now(); lacksDescriptors(p.PID) {
			x.reason = "it has nearly reached its limit of open files"
		}
	}

	if x.reason == "" || !throttle.Allow("replace "+name) && time.Since(x.started) < minLifetime {
		return ""
	}
	return x.reason
}
