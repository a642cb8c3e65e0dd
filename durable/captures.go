package durable

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"postrider/agent"
	"postrider/internal/record/journal"
)

// This file finds, for durabletest, a function of Run that assigns to a variable of its workflow. Only the execution that has
// started the function has that value. A test keeps this execution, and at its end gives the run's later entries to it and
// to a replay. If the two then act differently, the function has changed a variable.

// maxLenders limits the kept executions for each call of Run in the source, in one run, because each repeats the journal.
const maxLenders = 32

// captures has the executions that have started functions.
type captures struct {
	mu        sync.Mutex
	histories []*history
	latest    map[runKey]*history
}

// history is a run's journal up to its end, a restart or a rewind.
type history struct {
	entries []*entry
	lenders []*execution
	sites   map[site]int
}

func (h *history) leadsTo(entries []*entry) bool {
	last := len(h.entries) - 1
	return last < len(entries) && entries[last].Tag == h.entries[last].Tag
}

// WatchCaptures starts the search, before the first step. earlier is nil, or a workflow of the same test that is being watched.
func (h *hostedWorkflow) WatchCaptures(earlier any) {
	h.captures = &captures{latest: map[runKey]*history{}}
	if other, ok := earlier.(*hostedWorkflow); ok {
		h.captures = other.captures
	}
}

// note follows a step, and reports whether it has kept x. c may be nil.
func (c *captures) note(x *execution) (isKept bool) {
	if c == nil {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	run := keyOf(x.request)
	h := c.latest[run]
	if h == nil || !h.leadsTo(x.state.entries) {
		if len(x.lentTo) == 0 {
			return false
		}
		h = &history{sites: map[site]int{}}
		c.latest[run] = h
		c.histories = append(c.histories, h)
	}

	h.entries = slices.Clone(x.state.entries)
	for _, at := range x.lentTo {
		h.sites[at]++
		isKept = isKept || h.sites[at] <= maxLenders
	}
	if isKept {
		h.lenders = append(h.lenders, x)
	}
	return isKept
}

// CheckCaptures describes one lost assignment for each run that has any. The nodes of the test must have stopped.
func (h *hostedWorkflow) CheckCaptures(ctx context.Context) (byRun map[string]string) {
	byRun = map[string]string{}
	for _, history := range h.captures.histories {
		for _, x := range history.lenders {
			if run := x.request.Run; byRun[run] == "" {
				byRun[run] = x.lostAssignment(ctx, history.entries[len(x.state.entries):])
			}
			x.close()
		}
	}
	return byRun
}

// lostAssignment returns "" unless the later entries make x act differently from a replay.
func (x *execution) lostAssignment(ctx context.Context, later []*entry) string {
	replayed, err := x.host.load(x.request)
	if err != nil {
		return ""
	}

	x.silent = true
	replayed.silent = true
	replayed, _, err = x.host.take(ctx, replayed)
	if err != nil {
		return ""
	}
	defer replayed.close()

	for _, e := range later {
		if e.Kind == journal.Abort {
			break
		}

		want, err := replayed.follow(ctx, *e)
		if err != nil { // the entry is from another version of the code
			break
		}
		if got, _ := x.follow(ctx, *e); !reflect.DeepEqual(got, want) {
			return x.describeCapture(e.Step)
		}
	}
	return ""
}

// conduct is what an entry has made the code do.
type conduct struct {
	ops               []string
	out               agent.Effects
	undo              []*undo
	progress, restart string
}

// follow applies a copy of a recorded entry as if it were new.
func (x *execution) follow(ctx context.Context, e entry) (*conduct, error) {
	e.Ops = nil
	x.out = agent.Effects{}
	x.state.entries = append(x.state.entries, &e)
	if err := x.guard(ctx, func() { x.apply(&e, true) }); err != nil {
		return nil, err
	}
	return &conduct{e.Ops, x.out, x.leftover().Undo, string(x.state.Progress), string(x.stop.restart)}, nil
}

func (x *execution) describeCapture(step int64) string {
	var lines []string
	for _, at := range x.lentTo {
		lines = append(lines, lineOf(at[:]))
	}

	return fmt.Sprintf("run %s of the workflow %s: the function of Run at %s assigns to a captured variable\n"+
		"A replay does not execute the function, so step %d has acted without that value. Return the value from the function.",
		x.request.Run, x.host.name, strings.Join(slices.Compact(lines), " or "), step)
}
