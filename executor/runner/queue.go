package runner

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/internal/retry"
)

// probeTimeout is how long a probe holds back the tool's other calls. Otherwise one slow call would delay other runs.
const probeTimeout = 2 * time.Second

var outageBackoff = retry.Backoff{Min: 250 * time.Millisecond, Max: 10 * time.Second}

// queue admits the calls of one tool. While the tool is unreachable, one call at a time probes it, with backoff.
type queue struct {
	tool string

	mu       sync.Mutex
	inFlight map[int64]bool  // by slot.row
	bound    map[int64]int64 // the row of each reserved slot's call, once that has started
	outage   string          // why the tool was last unreachable; empty if it is reachable
	failures int             // failed probes
	retryAt  time.Time       // no call starts before this time
	probe    int64           // the row of the probe in flight; 0: none
	// backlog means that a due call has been refused, and no scan has admitted all due calls since.
	backlog bool
}

// full reports whether admit would refuse every call.
func (q *queue) full(limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.refuses(limit)
}

// refuses is full for a caller that holds q.mu.
func (q *queue) refuses(limit int) bool {
	full := len(q.inFlight) >= limit || time.Now().Before(q.retryAt)
	q.backlog = q.backlog || full
	return full
}

// setBacklog records whether a scan has left calls behind.
func (q *queue) setBacklog(backlog bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.backlog = backlog
}

// admitNew is admit for a new call, which must neither overtake waiting calls nor be a probe.
func (q *queue) admitNew(row int64, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.backlog || q.outage != "" {
		return false
	}
	if q.refuses(limit) {
		return false
	}
	q.inFlight[row] = true
	return true
}

// bind keeps admit from giving the call of a reserved slot a second attempt before that slot is free.
func (q *queue) bind(reserved, row int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bound[reserved] = row
}

// isBound reports whether a reserved slot has the call in a row. The caller holds q.mu.
func (q *queue) isBound(row int64) bool {
	for _, bound := range q.bound {
		if bound == row {
			return true
		}
	}
	return false
}

// admit reports whether a call may be attempted now. If so, the caller must call leave.
func (q *queue) admit(row int64, limit int) (admitted, full bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.inFlight[row] || q.isBound(row) {
		return false, false
	}
	if q.refuses(limit) {
		return false, true
	}

	if q.outage != "" && q.probe == 0 {
		q.probe = row
		q.retryAt = time.Now().Add(probeTimeout)
	}
	q.inFlight[row] = true
	return true, false
}

// leave reports whether calls wait for the free place.
func (q *queue) leave(row int64) (awaited bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.inFlight, row)
	delete(q.bound, row)
	if q.probe == row {
		q.probe = 0
	}
	return q.backlog
}

// unreachable starts or continues an outage. Calls that were in flight when it began do not lengthen the backoff.
func (q *queue) unreachable(row int64, reason string) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.probe == row {
		q.failures++
		q.retryAt = time.Time{}
	}

	q.outage = reason
	if at := time.Now().Add(outageBackoff.Limit(q.failures)); at.After(q.retryAt) {
		q.retryAt = at
	}
}

// reached ends an outage, and reports whether there was one.
func (q *queue) reached() (hadOutage bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	hadOutage = q.outage != ""
	q.outage = ""
	q.failures = 0
	q.retryAt = time.Time{}
	return hadOutage
}

func (q *queue) state() (outage string, idle bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.outage, len(q.inFlight) == 0
}

// keepQueues returns the queues of the named tools, and forgets the idle queues of all others.
func (r *Runner) keepQueues(names []string) (list []*queue) {
	r.mu.Lock()
	defer r.mu.Unlock()

	maps.DeleteFunc(r.queues, func(name string, q *queue) bool {
		outage, idle := q.state()
		if outage != "" && q.full(r.o.Concurrency) {
			// The scan may have missed a call that was just returning to the queue.
			return false
		}
		if slices.Contains(names, name) {
			return false
		}
		q.setBacklog(false)
		return idle
	})

	for _, name := range names {
		list = append(list, r.queue(name))
	}
	return list
}

// queue returns the queue of a tool. The caller holds r.mu.
func (r *Runner) queue(name string) *queue {
	if r.queues[name] == nil {
		r.queues[name] = &queue{tool: name, inFlight: map[int64]bool{}, bound: map[int64]int64{}}
	}
	return r.queues[name]
}

// setHalted records the result of a scan.
func (r *Runner) setHalted(err error) {
	var reason string
	if err != nil {
		reason = "no calls are started: " + err.Error()
		if r.throttle.Allow("scan") {
			r.log.Error("cannot start calls", "err", err)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.halted = reason
}

// Outages returns the reason for each tool that is unreachable.
func (r *Runner) Outages() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()

	all := map[string]string{}
	for name, q := range r.queues {
		if outage, _ := q.state(); outage != "" {
			all[name] = outage
		}
	}
	return all
}

// Degraded describes why pending calls cannot be performed: tools are unreachable, an approval pattern matches no tool, or
// the database is an older copy or unreadable. It returns "" if nothing holds them up.
func (r *Runner) Degraded() string {
	var all []string
	for name, reason := range r.Outages() {
		all = append(all, "tool "+name+": "+reason)
	}
	slices.Sort(all)
	for _, u := range r.unmatchedPatterns() {
		if !u.early {
			all = append(all, u.String())
		}
	}
	if r.apps != nil {
		// The outage of a function has the same text.
		if reason := r.apps.Degraded(); reason != "" && !strings.Contains(strings.Join(all, "; "), reason) {
			all = append(all, reason)
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.halted != "" {
		all = append(all, r.halted)
	}
	return strings.Join(all, "; ")
}
