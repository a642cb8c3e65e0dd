package executor

import (
	"bytes"
	"sync"

	"postrider/agent"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// Progress describes a committed step of a workflow.
type Progress struct {
	Row           int64 // run.id
	Ended, Failed bool
	State         []byte // listeners must not modify it
}

// progressListeners has those who follow the progress of runs. They cost no query, and nothing while their runs rest.
type progressListeners struct {
	mu    sync.Mutex
	byRun map[runName]*followedRun
}

// followedRun has the listeners of one run, and what its latest step has reported to them.
type followedRun struct {
	listeners map[*func(Progress)]struct{}

	branch   string
	progress []byte
}

// ListenToProgress calls f after each step that ends a workflow's run, or may have changed the progress that it reports, until
// stop is called. f runs on the writer's goroutine, so it must not block.
func (e *Executor) ListenToProgress(tenant, run string, f func(Progress)) (stop func()) {
	l, name := &e.progress, runName{tenant, run}
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.byRun == nil {
		l.byRun = map[runName]*followedRun{}
	}
	followed := l.byRun[name]
	if followed == nil {
		followed = &followedRun{listeners: map[*func(Progress)]struct{}{}}
		l.byRun[name] = followed
	}
	followed.listeners[&f] = struct{}{}

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()

		delete(followed.listeners, &f)
		if len(followed.listeners) == 0 {
			delete(l.byRun, name)
		}
	}
}

// reportProgress tells the listeners about the step that precedes the claim after, if the unit is committed.
func (e *Executor) reportProgress(tx *sqlite.Tx, after *claim, plan *stepPlan) {
	if !e.IsWorkflow(after.agent) {
		return
	}

	name, branch := runName{after.tenant, after.name}, after.branch
	p := Progress{Row: after.run, Ended: plan.endsRun(), Failed: plan.next == agent.Fail, State: after.state}
	tx.AfterCommit(func() { e.progress.report(name, branch, p) })
}

func (l *progressListeners) report(name runName, branch string, p Progress) {
	l.mu.Lock()
	defer l.mu.Unlock()

	followed := l.byRun[name]
	if followed == nil {
		return
	}

	// A rewind changes the progress without a step, and begins another branch.
	progress := journal.ReadProgress(p.State)
	isUnchanged := branch == followed.branch && bytes.Equal(progress, followed.progress)
	if isUnchanged && !p.Ended {
		return
	}

	followed.branch = branch
	followed.progress = bytes.Clone(progress)
	for f := range followed.listeners {
		(*f)(p)
	}
}
