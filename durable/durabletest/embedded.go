package durabletest

import (
	"context"
	"fmt"
	"sync"
	"time"

	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

// Embedded returns the running node, for the program's own code, such as its HTTP handlers. It may be called on any goroutine.
//
// Call it for each request. The request then sees all the work of the earlier ones, and gets the node of the latest Deploy.
// A node that has been stopped returns [node.ErrStopped].
//
// Virtual time passes while the program's code waits, as for the result of a workflow. A wait that does not end fails the test.
func (n *Node) Embedded() *node.Node {
	n.T.Helper()
	if currentGoroutine().id == n.watchdog.test.Load().id { // two goroutines must not be in synctest.Wait
		n.settle()
	}
	if n.node == nil {
		n.T.Fatal("the node is stopped; call Deploy before Embedded")
	}

	n.embedding.lend(n.node)
	return n.node
}

// The program's own code may wait for maxWait. Schedules and polls make virtual time slow, so the wait also ends after
// maxWaitChecks of the watchdog, if it has lasted for minWait.
const (
	minWait       = time.Minute
	maxWait       = 10 * 365 * 24 * time.Hour
	maxWaitChecks = 20
)

// embedding limits the virtual time that passes outside Advance, once the program's own code has a node.
type embedding struct {
	watchdog *watchdog

	mu       sync.Mutex
	lent     *node.Node // the last result of Embedded
	outdated bool       // Embedded has returned a node that has been stopped since
	paused   bool
	timer    *time.Timer // nil until a node is lent
	since    time.Time   // when the wait began
	checks   int64       // the watchdog's count at that time
}

func (e *embedding) lend(n *node.Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lent = n
	if e.timer == nil {
		e.timer = time.AfterFunc(minWait, e.check)
		e.restartLocked()
	}
}

// noteStop is called when the test stops a node.
func (e *embedding) noteStop(n *node.Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.outdated = e.outdated || e.lent == n
}

// pause lets any amount of time pass until the next restart.
func (e *embedding) pause() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.paused = true
}

// restart notes that the test has made progress.
func (e *embedding) restart() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.paused = false
	if e.timer != nil {
		e.restartLocked()
	}
}

func (e *embedding) restartLocked() {
	e.since = time.Now()
	e.checks = e.watchdog.checks.Load()
	e.timer.Reset(minWait)
}

// check runs at growing intervals, so that idle time still costs next to nothing.
func (e *embedding) check() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.paused {
		return
	}

	waited := time.Since(e.since)
	if waited < maxWait && e.watchdog.checks.Load()-e.checks < maxWaitChecks {
		e.timer.Reset(waited / 8)
		return
	}
	e.watchdog.abandon(e.describe(waited))
}

func (e *embedding) describe(waited time.Duration) string {
	text := fmt.Sprintf("the test still waits%s after %s of virtual time", e.watchdog.testPlace(), waited.Round(time.Minute))
	text += describeRuns(context.Background(), e.lent.Store())
	if e.outdated {
		text += "\n" + outdatedAdvice
	}
	return text + "\nGive the run its input or decision first, or give the request a context with a timeout. " +
		"To let a long time pass, use Advance."
}

const outdatedAdvice = "Stop or Deploy has stopped a node that Embedded had returned. Code that still has that node gets " +
	"node.ErrStopped, or finds its database closed. Build the handler again with Embedded after each Deploy."

// describeRuns has a line for each of the oldest runs that have not ended. It omits what it cannot read.
func describeRuns(ctx context.Context, s *node.Store) (text string) {
	names, _ := sqlite.All(ctx, s, "list unfinished runs",
		"SELECT name FROM run WHERE status NOT IN ('done', 'failed') ORDER BY id LIMIT 100", nil,
		func(name *string) []any { return []any{name} })

	for _, name := range names {
		switch r, _ := query.Show(ctx, s, record.DefaultTenant, name); {
		case r.Status == "paused":
			text += fmt.Sprintf("\n  run %s is paused: %s", name, r.LastError)
		case r.WaitsFor != "":
			text += fmt.Sprintf("\n  run %s waits for %s", name, r.WaitsFor)
		}
	}
	return text
}
