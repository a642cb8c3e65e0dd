package executor

import (
	"context"
	"sync/atomic"
	"time"

	"postrider/agent"
)

const (
	targetSlotWait = 100 * time.Millisecond // how long a claimed run should wait for an agent slot
	maxSlotWait    = 5 * targetSlotWait
)

// pool limits the runs in flight of one agent. A hanging agent must leave workers for the others, and a run must not hold a
// worker for long while it waits for a slot, such as one of the agent's processes. But with only one run per slot, the
// slots would idle during every commit, and commits would never be grouped. So the capacity is the number of steps that the
// slots complete in targetSlotWait, at the speed of the last invocation.
type pool struct {
	slots       chan struct{} // one token per invocation in progress
	maxCapacity int64         // the number of slots or the agent's share of the workers, whichever is larger
	capacity    atomic.Int64
	active      int64       // runs in flight; guarded by Executor.mu
	saturated   atomic.Bool // more runs are ready than fit, so workers release their run after each step
}

// newPool returns the pool for an agent, given the total numbers of workers and agents. An agent can limit its concurrency
// with a Slots method.
func newPool(a agent.Agent, workers, agents int) *pool {
	slots := workers
	if s, ok := a.(interface{ Slots() int }); ok {
		slots = max(1, min(s.Slots(), workers))
	}
	p := &pool{slots: make(chan struct{}, slots), maxCapacity: int64(max(slots, workers/agents))}
	p.capacity.Store(int64(slots))
	return p
}

// withSlot calls invoke as soon as a slot is free. It gives up after maxSlotWait or when ctx ends.
func (p *pool) withSlot(ctx context.Context, invoke func(waited bool)) {
	slots, waited := int64(cap(p.slots)), false
	select {
	case p.slots <- struct{}{}:
	default:
		waited = true
		select {
		case p.slots <- struct{}{}:
		case <-time.After(maxSlotWait):
			p.capacity.Store(slots)
			return
		case <-ctx.Done():
			return
		}
	}
	defer func() { <-p.slots }()
	begin := time.Now()
	invoke(waited)
	p.capacity.Store(min(slots*max(1, int64(targetSlotWait/max(time.Since(begin), 1))), p.maxCapacity))
}
