package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Check is a readiness check for one function of a process.
type Check struct {
	Name string
	// Run returns an error if the function is not working at all. Otherwise it returns the reason that the function is
	// degraded, or "" if it is healthy. A check that does not return after ctx is done (for example, because a disk hangs)
	// counts as failing, and is not called again until it has returned.
	Run func(ctx context.Context) (degraded string, err error)
}

// ErrOmit is returned by a check that passes and is to be left out of the response.
var ErrOmit = errors.New("nothing to report")

const (
	statusOK       = "ok"
	statusDegraded = "degraded" // the process works, but something is delayed or needs an operator
	statusFailing  = "failing"
)

// Readiness is the body of /readyz.
type Readiness struct {
	Status string        `json:"status"` // the worst status among the checks
	Checks []CheckResult `json:"checks"`
}

// CheckResult is the outcome of one Check.
type CheckResult struct {
	Name   string `json:"name"`
	Status string `json:"status"`
	Detail string `json:"detail,omitempty"`
}

// TimedOut is the detail of a check that has not returned.
const TimedOut = "check timed out"

// checkTimeout limits one check, because readiness probes time out after a few seconds.
const checkTimeout = 2 * time.Second

// checker runs one check. Concurrent requests share a single call.
type checker struct {
	Check
	running *sync.WaitGroup // counts calls that have not returned

	mu       sync.Mutex
	inFlight *checkCall // nil between calls
}

type checkCall struct {
	done   chan struct{}
	result CheckResult // valid after done is closed
}

// start returns the call in flight, or starts one. The call continues if the client disconnects.
func (q *checker) start(ctx context.Context) *checkCall {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.inFlight != nil {
		return q.inFlight
	}
	call := &checkCall{done: make(chan struct{})}
	q.inFlight = call
	q.running.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, checkTimeout)
		defer cancel()
		call.result = q.run(ctx)
		q.mu.Lock()
		q.inFlight = nil
		q.mu.Unlock()
		close(call.done)
	})
	return call
}

// readinessFunc runs all checks of a server. A check that has no result when ctx ends counts as failing.
type readinessFunc func(ctx context.Context) Readiness

// newReadiness returns a function that runs the checks with the server's context. running counts the calls in flight.
func newReadiness(server context.Context, checks []Check, running *sync.WaitGroup) readinessFunc {
	checkers := make([]*checker, len(checks))
	for i, c := range checks {
		checkers[i] = &checker{Check: c, running: running}
	}
	return func(ctx context.Context) Readiness {
		calls := make([]*checkCall, len(checkers))
		for i, q := range checkers {
			calls[i] = q.start(server)
		}
		return collectResults(ctx, checks, calls)
	}
}

// NewReadiness returns a function that runs the checks as /readyz does. The checks run until ctx ends, and wait blocks
// until they have returned.
func NewReadiness(ctx context.Context, checks []Check) (readiness func(context.Context) Readiness, wait func()) {
	var running sync.WaitGroup
	return newReadiness(ctx, checks, &running), running.Wait
}

// NewSummary is like NewReadiness, but describes the result in one line: "ok", or each check that does not pass.
func NewSummary(ctx context.Context, checks []Check) (summary func(context.Context) string, wait func()) {
	readiness, wait := NewReadiness(ctx, checks)
	return func(ctx context.Context) string {
		r := readiness(ctx)
		parts := []string{r.Status}
		for _, c := range r.Checks {
			if c.Status != statusOK {
				parts = append(parts, c.Name+": "+c.Detail)
			}
		}
		return strings.Join(parts, " | ")
	}, wait
}

func collectResults(ctx context.Context, checks []Check, calls []*checkCall) Readiness {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout+checkTimeout/4) // lets checks that honor their context return first
	defer cancel()

	a := Readiness{Status: statusOK, Checks: make([]CheckResult, len(checks))}
	for i, q := range checks {
		select {
		case <-calls[i].done:
		case <-ctx.Done():
		}
		select {
		case <-calls[i].done:
			a.Checks[i] = calls[i].result
		default:
			a.Checks[i] = CheckResult{q.Name, statusFailing, TimedOut}
		}
	}

	a.Checks = slices.DeleteFunc(a.Checks, func(c CheckResult) bool { return c == CheckResult{} })
	for _, c := range a.Checks {
		switch {
		case c.Status == statusFailing:
			a.Status = statusFailing
		case c.Status == statusDegraded && a.Status == statusOK:
			a.Status = statusDegraded
		}
	}
	return a
}

// writeReadiness responds with 200 for ok and degraded, and 503 for failing.
func writeReadiness(w http.ResponseWriter, a Readiness) {
	code := http.StatusOK
	if a.Status == statusFailing {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(a) // the client may have disconnected
}

func (c *Check) run(ctx context.Context) CheckResult {
	degraded, err := c.Run(ctx)
	switch {
	case errors.Is(err, ErrOmit):
		return CheckResult{}
	case err != nil:
		return CheckResult{c.Name, statusFailing, err.Error()}
	case degraded != "":
		return CheckResult{c.Name, statusDegraded, degraded}
	}
	return CheckResult{Name: c.Name, Status: statusOK}
}
