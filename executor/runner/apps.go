package runner

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/internal/glob"
	"postrider/internal/sqlite"
)

// apps is the tool with the key glob.Apps. It stands for the functions of programs that can be edited while the node
// runs, so neither their names nor their declarations are fixed.
type apps interface {
	agent.Tool
	sharedProcessTool

	// The following use the last declarations. Outdated reports whether there may be newer ones.
	ToolNames() []string
	Lookup(name string) (declared, needsApproval bool)
	Concurrency(name string) int       // 0: no limit
	Timeout(name string) time.Duration // 0: not declared
	Outdated() bool

	// Bind returns a boundTool for one attempt, or nil if the newest declarations have no such tool. An error is an outage.
	// If a function that has timed out is in the way, its process is stopped provided that unattended returns true.
	Bind(ctx context.Context, name string, unattended func() bool) (agent.Tool, error)

	// RunningFunction returns the ID of a process of this node that still works on a call, or 0. With keepResult, the
	// next attempt returns that process's result if it succeeds.
	RunningFunction(key string, keepResult bool) (pid int)

	// UpdateListing asks the MCP server with the key SERVER.* for its tools, if CanList. DescribeListing has the last list.
	CanList(key string) bool
	UpdateListing(ctx context.Context, key string) error
	DescribeListing(key string) []string

	// Degraded says which declarations cannot be read.
	Degraded() string
}

// boundTool is a function in one process. The call reaches that process or none, so the declarations by which it is
// started are those of the code that performs it.
type boundTool interface {
	Declared() (needsApproval, idempotent bool)
	// ConfirmableBy reports whether a call that the agent has confirmed needs no declared approval.
	ConfirmableBy(agent string) bool
	Release()
}

// splitApps separates the apps from the other tools.
func splitApps(all agent.Tools) (agent.Tools, apps) {
	a, ok := all[glob.Apps].(apps)
	if !ok {
		return all, nil
	}

	tools := maps.Clone(all)
	delete(tools, glob.Apps)
	return tools, a
}

// find is Tools.Find, but returns the apps for any name that no other tool has.
func (r *Runner) find(name string) (tool agent.Tool, key string) {
	if tool, key = r.tools.Find(name); tool == nil && r.apps != nil {
		return r.apps, name
	}
	return tool, key
}

// keys returns the keys of the tools, and the names of the apps' functions.
func (r *Runner) keys() []string {
	keys := slices.Collect(maps.Keys(r.tools))
	if r.apps != nil {
		keys = append(keys, r.apps.ToolNames()...)
	}
	return keys
}

// hasKey reports whether keys would return key.
func (r *Runner) hasKey(key string) bool {
	if r.tools[key] != nil || r.apps == nil {
		return r.tools[key] != nil
	}
	declared, _ := r.apps.Lookup(key)
	return declared
}

// lookupFunction is Lookup for a name that only an app can have. If the declarations are outdated, an unknown tool is
// assumed to exist, and its call is decided when it is about to start.
func (r *Runner) lookupFunction(name string) (exists, needsApproval bool) {
	if exists, needsApproval = r.apps.Lookup(name); exists {
		return true, needsApproval
	}
	if !r.apps.Outdated() {
		return r.apps.Lookup(name) // they may just have been read
	}

	r.assumed.Store(name, true)
	return true, false
}

// concurrency returns the number of a tool's calls that may be in flight.
func (r *Runner) concurrency(name string) int {
	if r.apps == nil {
		return r.o.Concurrency
	}
	return min(cmp.Or(r.apps.Concurrency(name), r.o.Concurrency), r.o.Concurrency)
}

// bind returns the function for a call of an app. It has no timeout, which would cost the call its place in line: the
// calls before it and the start of a process have their own.
func (r *Runner) bind(ctx context.Context, s *slot) (agent.Tool, error) {
	name := s.q.tool
	tool, err := r.apps.Bind(ctx, name, func() bool {
		if s.reservation != nil {
			return r.isUnattended(s.agent)
		}
		return r.isUnattendedCall(ctx, s.row)
	})
	if tool == nil {
		return nil, cmp.Or(err, errNotConfigured)
	}
	r.assumed.Delete(name)
	return tool, nil
}

// endWithoutTool ends a pending call whose tool does not exist, if that was wrongly assumed or if the agent is unattended.
// For any other call it returns errNotConfigured, so that the call waits for its tool.
func (r *Runner) endWithoutTool(ctx context.Context, row int64) error {
	return r.change(ctx, row, func(ctx context.Context, tx *sqlite.Tx, c *calls.Call) error {
		_, assumed := r.assumed.Load(c.Tool)
		if c.Status != calls.Pending {
			return nil
		}

		onlyAssumed := assumed && !c.MaybePerformed() // no attempt shows that the tool has ever existed
		if !r.isUnattended(c.Agent) && !onlyAssumed {
			return errNotConfigured
		}
		if c.MaybePerformed() {
			return c.MarkUncertain(ctx, tx, calls.EarlierAttempt+", and "+errNotConfigured.Error())
		}

		tx.Warn("agent called an unknown tool", "tenant", c.Tenant, "run", c.RunName, "agent", c.Agent, "tool", c.Tool)
		return c.Finish(ctx, tx, agent.CallError, nil, fmt.Sprintf("this node has no tool %q", c.Tool))
	})
}

// awaitFunction postpones a call whose earlier attempt is still running in a process of an app, and reports whether it
// did. A function cannot be interrupted, and its process serves other calls too.
//
// If the call is not idempotent, an operator has stated that it had no effect. A late success disproves that, so its
// result replaces the retry.
func (r *Runner) awaitFunction(ctx context.Context, row int64, key string, idempotent bool) (waits bool, err error) {
	if r.apps == nil {
		return false, nil
	}
	pid := r.apps.RunningFunction(key, !idempotent)
	if pid == 0 {
		return false, nil
	}

	if r.isUnattendedCall(ctx, row) {
		r.apps.EndAttempt(key)
	} else if r.throttle.Allow("running function") {
		r.log.Warn("a retry waits for a function that is still running", "call", key, "pid", pid)
	}
	reason := fmt.Sprintf("not retried while the function of an earlier attempt is still running in process %d", pid)

	defer r.o.Notify()
	err = r.o.WriteOutcome(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		c, err := calls.Load(ctx, tx, row)
		if err != nil {
			return err
		}
		if c.Status != calls.Pending {
			return nil
		}
		return c.Postpone(ctx, tx, reason, survivorPoll)
	})
	if err != nil {
		return false, fmt.Errorf("store why the call is not retried: %w", err)
	}
	return true, nil
}
