package executor

import (
	"context"
	"sync/atomic"
	"time"

	"postrider/agent"
)

const (
	targetSlotWait = 100 * time.Millisecond // of a run in hand for a slot of its agent
	maxSlotWait    = 5 * targetSlotWait
)

// pool is the room that one agent has for runs in hand. Agents do not share all of it: one that hangs must leave room for the
// others, and runs must not hold workers for long while they wait for one of its slots, its processes say. But with no more
// runs in hand than slots, these would idle through every commit, and no commit would be shared. So there is room for as many
// as the slots get through in usualWait, at the pace of the last answer.
type pool struct {
	slots       chan struct{} // a token for each step that the agent is asked now
	maxCapacity int64         // room; with fewer slots than workers, the agent's share of them
	capacity    atomic.Int64
	active      int64       // runs in hand; under Executor.mu
	saturated   atomic.Bool // more of its runs are ready than it has room for: those in hand let go after their step
}

// newPool makes the pool of one of so many agents, which may say by a method how many steps it takes at once.
func newPool(a agent.Agent, workers, agents int) *pool {
	slots := workers
	if s, ok := a.(interface{ Slots() int }); ok {
		slots = max(1, min(s.Slots(), workers))
	}
	p := &pool{slots: make(chan struct{}, slots), maxCapacity: int64(max(slots, workers/agents))}
	p.capacity.Store(int64(slots))
	return p
}

// withSlot calls ask as soon as a slot is free; not at all if that takes longer than longestWait, or than ctx lasts.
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
