package app

import (
	"context"
	"sync"
	"time"

	"postrider/internal/host/agenthost"
	"postrider/internal/replay"
)

// maxEarlyStart is the longest start of an agent process that the node's start waits for.
const maxEarlyStart = 10 * time.Second

// Attach gives the apps the runs of a node that is about to start. An app with unfinished runs gets its first agent
// process now, so that an edit right after the start does not leave the node without the running code.
func (s *Set) Attach(ctx context.Context, runs *replay.Runs) {
	s.stranded.Attach(ctx, runs)
	if s.runs.Swap(runs) == nil { // dev attaches a further node after an edit, whose warnings are logged already
		for _, a := range s.Apps {
			a.logWarnings()
		}
		s.logRivals()
	}

	var starting sync.WaitGroup
	defer starting.Wait()
	for _, a := range s.Apps {
		g, probe := a.generation(), gate{a}.Probe()
		if s.o.Exec.Reload || probe == "" || g.took > maxEarlyStart {
			continue
		}

		starting.Go(func() { // WatchRuns meets and reports any error again
			ctx, cancel := context.WithTimeout(ctx, 2*maxEarlyStart)
			defer cancel()

			var names []string
			for _, declared := range g.Agents {
				names = append(names, declared.Name)
			}
			if found, _ := runs.Any(ctx, names); found {
				_, _ = a.pool.Check(ctx, agenthost.Probe(probe), true)
			}
		})
	}
}

// WatchRuns is replay.Watcher.WatchRuns.
func (s *Set) WatchRuns(ctx context.Context) error { return s.stranded.WatchRuns(ctx) }

// AwaitCheck has all runs checked, and waits for WatchRuns to finish that, but no longer than limit.
func (s *Set) AwaitCheck(ctx context.Context, limit time.Duration) {
	s.stranded.Request()
	s.stranded.Await(ctx, limit)
}

// Stranded is replay.Watcher.Stranded.
func (s *Set) Stranded() (runs int, description string) { return s.stranded.Stranded() }

// refreshDeclarations loads the apps whose agents already run newer code.
func (s *Set) refreshDeclarations(ctx context.Context) {
	for _, a := range s.Apps {
		if version := a.target(); a.generation().version < version {
			_ = a.refresh(ctx, version) // it logs the error
		}
	}
}

// runningCode returns the code that would take the next step of a run.
func (s *Set) runningCode(u *replay.Unfinished) replay.Target {
	if a := s.hostOf(u.Step.Agent); a != nil {
		return a.running(u.Step.Agent, a.generation().rewrote)
	}
	if b := &s.o.Builtin; b.HasAgent(u.Step.Agent) {
		return b.Target(u.Step.Agent, func(tool string) bool { return s.hasTool(tool, nil) })
	}
	return replay.Target{Missing: u.Orphaned || s.o.Builtin.Agents != nil && replay.OrphanedInGo(u)}
}
