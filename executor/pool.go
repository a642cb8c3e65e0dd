package executor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/internal/trait"
)

const (
	targetSlotWait = 100 * time.Millisecond // how long a claimed run should wait for an agent slot
	maxSlotWait    = 5 * targetSlotWait
	// batchPause is how long no pool has slots for batches after a step of an agent that is not concurrent.
	batchPause = time.Minute
	growthPoll = 50 * time.Millisecond // scan interval while runs wait for a pool that may grow
)

// pool limits the runs in flight of one agent. A hanging agent must leave workers for the others, and a run must not
// hold a worker for long while it waits for a slot, such as one of the agent's processes. But with only one run per
// slot, the slots would idle during every commit, and commits would never be grouped. So the capacity is the number of
// steps that the slots complete in targetSlotWait, at the speed of the last invocation.
type pool struct {
	// agent is nil for the agents that are not hosted, and name is then empty.
	agent agent.Agent
	name  string
	// The number of slots is fixed unless the agent is elastic or resizable.
	elastic   trait.Elastic
	resizable bool
	baseSlots int64
	// guaranteed is the smaller of baseSlots and the agent's share of the workers. Other pools leave that many workers
	// free.
	guaranteed int64
	// allowance is the larger of baseSlots and the agent's share. Further runs get only workers that no other pool is
	// guaranteed.
	allowance int64

	free chan struct{} // one token per free slot
	mu   sync.Mutex
	// tokens counts the tokens that are free or in use. After shrinking, it exceeds slots until enough invocations have
	// returned.
	tokens    int64
	slots     atomic.Int64 // written under mu
	perSlot   atomic.Int64 // steps that one slot completes in targetSlotWait; at least 1
	inputSize atomic.Int64 // bytes of the latest claimed input
	active    int64        // runs in flight; guarded by Executor.mu
	// saturated means that more runs are ready than fit, so workers release their run after each step.
	saturated atomic.Bool
	// quick means that the last step with an input was fast enough for the write of that input to wait for it.
	quick atomic.Bool
	// waitingUS is the wake time of the first due run that the last scan could not start, or 0.
	waitingUS atomic.Int64
	outage    outage

	slow *slowLane
	// overtaking is the part of active that startNewest has started. It is guarded by Executor.mu.
	overtaking int64
}

// newPool returns the pool for an agent, given the total numbers of workers and agents.
func newPool(a agent.Agent, workers, agents int) *pool {
	declared := trait.Of(a)
	p := &pool{
		agent:     a,
		elastic:   declared.Elastic,
		resizable: declared.Resizable,
		free:      make(chan struct{}, workers),
		slow:      &slowLane{},
	}

	slots := workers
	share := workers / agents
	if declared.Slots > 0 {
		slots = min(declared.Slots, workers)
	} else if p.elastic != nil {
		slots = share
	}
	slots = max(slots, 1)

	p.baseSlots = int64(slots)
	p.guaranteed = int64(min(slots, share))
	p.allowance = int64(max(slots, share))
	p.perSlot.Store(1)
	p.resize(p.baseSlots)
	return p
}

// claimedInputBytes keeps large inputs, such as the results of calls, from waiting in memory for a slot.
const claimedInputBytes = 4 << 20

// capacity returns the maximum number of runs in flight.
func (p *pool) capacity() int64 {
	slots := p.slots.Load()
	return max(slots, min(slots*p.perSlot.Load(), int64(cap(p.free)), p.fittingInputs()))
}

func (p *pool) fittingInputs() int64 { return claimedInputBytes / max(p.inputSize.Load(), 1) }

// batchSlots returns the slots for batches. The steps of a batch wait for each other, so there are none while steps time
// out: the slow lane would fill them. Batches also make each transaction longer, which would delay a lamp by half. So
// there are none while other kinds of agents are active.
func (p *pool) batchSlots(othersActive bool) int64 {
	if p.slow.stalled.isOpen() || othersActive {
		return 0
	}

	batcher := trait.Of(p.agent).Batcher
	if batcher == nil {
		return 0
	}
	return min(int64(batcher.BatchSlots()), p.fittingInputs())
}

// adapt updates the number of slots of an elastic or resizable agent.
func (p *pool) adapt(othersActive bool) {
	switch {
	case p.resizable:
		p.resize(int64(min(max(trait.Of(p.agent).Slots, 1), cap(p.free))))
	case p.elastic != nil:
		extra := max(int64(p.elastic.ExtraSlots()), p.batchSlots(othersActive)-p.baseSlots, 0)
		p.resize(p.baseSlots + min(extra, int64(cap(p.free))-p.baseSlots))
	}
}

// mayGrow reports whether adapt could add slots that no event announces.
func (p *pool) mayGrow() bool { return p.elastic != nil && p.slots.Load() < int64(cap(p.free)) }

// resize sets the number of slots. Slots that are in use are removed by release.
func (p *pool) resize(slots int64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.slots.Store(slots)
	for ; p.tokens < slots; p.tokens++ {
		p.free <- struct{}{}
	}
	for ; p.tokens > slots; p.tokens-- {
		select {
		case <-p.free:
		default:
			return
		}
	}
}

func (p *pool) release() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.tokens > p.slots.Load() {
		p.tokens--
		return
	}
	p.free <- struct{}{}
}

// withSlot calls invoke as soon as a slot is free. It gives up after maxSlotWait or when ctx ends.
func (p *pool) withSlot(ctx context.Context, invoke func(waited bool)) {
	waited := false
	select {
	case <-p.free:
	default:
		waited = true
		select {
		case <-p.free:
		case <-time.After(maxSlotWait):
			p.perSlot.Store(1)
			return
		case <-ctx.Done():
			return
		}
	}

	defer p.release()
	begin := time.Now()
	invoke(waited)
	p.perSlot.Store(max(1, int64(targetSlotWait/max(time.Since(begin), 1))))
}
