package sqlite

import (
	"runtime"
	"time"
)

// Callers that write again and again split into two groups: one computes while the other waits for its fsync. So the writer
// waits briefly for the callers of the last commit, which halves the fsyncs. A single caller never waits.

const (
	// slowCommit is the duration of a commit from which waiting for callers costs less than a second commit.
	slowCommit = 2 * time.Millisecond

	// gatherShare divides the duration of a commit into the wait for one caller.
	gatherShare = 8

	// Transactions that wait can follow each other almost without a gap. So after waitPerGap, the writer leaves the write
	// lock free for longer than another process sleeps between its attempts.
	waitPerGap = 200 * time.Millisecond
	lockGap    = maxBusyDelay + time.Millisecond
)

// gathering is what the writer knows of its last commits.
type gathering struct {
	lastCommit  time.Duration
	usualCommit time.Duration // the shorter of the last two, because one may have included a checkpoint
	callers     int           // those of the last commit, and those that were waiting at its end
	released    time.Time     // the end of that commit
	waited      time.Duration // since the last gap
}

// noteCommit follows a COMMIT that has taken a time.
func (g *gathering) noteCommit(took time.Duration) {
	g.usualCommit = min(g.lastCommit, took)
	g.lastCommit = took
}

// noteRelease precedes the answers to a group.
func (w *writer) noteRelease(group []*request) {
	w.gathering.callers = countCallers(group) + w.waiting()
	w.gathering.released = time.Now()
}

func countCallers(group []*request) (n int) {
	for _, r := range group {
		if !r.deferred {
			n++
		}
	}
	return n
}

// gather adds the next request to a group whose units have all run, if the callers of the last commit are still returning.
// turns is nil if no turn may join.
func (w *writer) gather(group []*request, turns <-chan *request) []*request {
	g := &w.gathering
	hasRoom := w.capacity > 0 && len(w.queue)+len(turns) == 0
	if !hasRoom || countCallers(group) >= g.callers {
		return group
	}
	if g.usualCommit < slowCommit { // a timer is too coarse, but the callers that are runnable can go first
		runtime.Gosched()
		return group
	}

	start := time.Now()
	if start.Sub(g.released) > g.usualCommit {
		return group
	}

	select {
	case r := <-w.queue:
		group = w.addToGroup(group, r)
	case r := <-turns:
		group = w.addToGroup(group, r)
	case <-time.After(g.usualCommit / gatherShare):
	}
	g.waited += time.Since(start)
	return group
}

// leaveGap lets other processes write; see waitPerGap.
func (w *writer) leaveGap() {
	if w.gathering.waited >= waitPerGap {
		w.gathering.waited = 0
		w.sleep(lockGap)
	}
}
