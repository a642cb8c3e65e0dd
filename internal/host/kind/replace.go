package kind

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Checking an agent's files before each step would slow it down. So without ExecOptions.Reload, they are checked only
// when a process starts, and when it first completes a step. That step shows that the process works, and outdates the
// processes that started from earlier files. An outdated process finishes its step in flight, and is then stopped.

// replaceOlder outdates the processes with older code than p, which has completed its first step.
func (e *Exec) replaceOlder(p *process) {
	version := e.watcher.current()
	if e.watcher.onNewCode != nil {
		e.watcher.onNewCode(version) // p may have loaded an edit that was made during its start
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	if e.changingStarts.add(p.version, version) {
		e.log.Warn("the agent's files change whenever a process starts, so edits are not noticed",
			"hint", "build the agent before the node runs it, or run postrider reload after each edit")
	}
	if e.changingStarts.n >= maxChangingStarts {
		return
	}

	// After an edit during its start, p may run newer code than the others of its version.
	limit := p.version
	if version != p.version {
		limit++
	}
	if n := e.outdate(func(other *process) bool { return other != p && other.version < limit }); n > 0 {
		e.log.Info("agent code changed; older processes take no new step", "processes", n)
	}
}

// maxChangingStarts is the number of consecutive starts after which the command itself is taken to change the files, as
// "go build && ./agent" does. Each of its processes would otherwise replace all others, without end.
const maxChangingStarts = 3

// changingStarts counts the consecutive starts during which the agent's files changed. Overlapping starts count once.
type changingStarts struct {
	n       int
	version int // after the last start that was counted
}

// add notes the versions before and after a start, and reports whether that start has reached maxChangingStarts.
func (c *changingStarts) add(before, after int) bool {
	switch {
	case before == after:
		c.n = 0
	case before >= c.version:
		c.n, c.version = c.n+1, after
		return c.n == maxChangingStarts
	}
	return false
}

// outdate keeps the selected processes from taking a new step, and returns their number. The caller holds e.mu.
func (e *Exec) outdate(selects func(*process) bool) (n int) {
	for p := range e.live {
		if !p.outdated && selects(p) {
			p.outdated = true
			n++
		}
	}

	e.idle = slices.DeleteFunc(e.idle, func(p *process) bool {
		if p.outdated {
			e.stopInBackground(p)
		}
		return p.outdated
	})
	return n
}

// stopInBackground stops a process that is neither idle nor in use, without delaying a step. The caller holds e.mu.
func (e *Exec) stopInBackground(p *process) {
	if !e.isClosing() { // otherwise Close stops it
		e.stopping.Go(func() { e.stop(context.Background(), []*process{p}) })
	}
}

// The protocol has no greeting. A process counts as started once it has been asleep for startQuiet, which suggests that
// it waits for a request, or has survived for startLimit.
const (
	startQuiet  = time.Second
	startLimit  = 10 * time.Second
	startSample = 100 * time.Millisecond
)

// Reload starts a process from the agent's current files, in addition to those that Procs allows. If that process
// starts successfully, it replaces all others, whose steps in flight finish. Otherwise they stay.
func (e *Exec) Reload(ctx context.Context) error {
	p, err := e.startCandidate()
	if err != nil {
		return err
	}

	if err := p.awaitStart(ctx); err != nil {
		p.child.Kill(ctx)
		e.release(p, false)
		return e.explainFailedStart(err)
	}

	p.served, p.completed = true, true // if it exits while it is idle, no step is to blame
	e.mu.Lock()
	e.outdate(func(other *process) bool { return other != p })
	e.mu.Unlock()
	e.release(p, true)
	return nil
}

func (e *Exec) startCandidate() (*process, error) {
	version := e.watcher.current()

	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isClosing() {
		return nil, errClosed
	}
	return e.start(version)
}

func (e *Exec) explainFailedStart(err error) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	switch {
	case e.isClosing():
		return errClosed
	case len(e.live) == 0:
		return fmt.Errorf("%w; no earlier process is running, so steps may fail until this is fixed", err)
	}
	return err
}

// awaitStart returns an error if a process exits or breaks the protocol before it counts as started.
func (p *process) awaitStart(ctx context.Context) error {
	tick := time.NewTicker(startSample)
	defer tick.Stop()

	begin := time.Now()
	for active := begin; time.Since(active) < startQuiet && time.Since(begin) < startLimit; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}

		if activeGroups(map[int]*process{p.child.PID: p})[p.child.PID] {
			active = time.Now()
		}
		if err := p.startFault(ctx); err != nil {
			return err
		}
	}
	return nil
}

// startFault returns the error of a process that has failed without a request.
func (p *process) startFault(ctx context.Context) error {
	if !p.child.HasExited() {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.fault
	}

	p.child.Kill(ctx) // waits for its output
	text := "the new process exited without waiting for a request: " + p.child.Status()
	if p.lastStderr != "" {
		text += "; last stderr line " + quote([]byte(p.lastStderr))
	}
	return errors.New(text)
}
