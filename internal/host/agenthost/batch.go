package agenthost

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"postrider/agent"
)

// The steps that queue for the resident process go to it in one write, if that process has declared batches. It takes
// them in order and replies to each before the next. So a fault belongs to the first step without a reply, as it would
// if each had been sent alone. TestFaultInABatchCountsAgainstOneStep.

const (
	maxBatch = 16

	// maxBatchBytes limits the size of a batch's requests, because a batch saves little on larger ones.
	maxBatchBytes = 64 << 10
)

// queuedStep is a step for the resident process.
type queuedStep struct {
	ctx   context.Context
	step  agent.Step
	frame []byte
	begun atomic.Bool // the steps ahead of this one have ended
	done  chan result // buffered
}

// BatchSlots returns the number of steps that the resident process should have in flight, or 0 if it takes no batches.
// With two batches, the node commits one while the process takes the other.
func (s Shared) BatchSlots() int {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.resident == nil || !s.resident.batches.Load() {
		return 0
	}
	return 2 * maxBatch
}

// queueStep adds a step to the queue. While that is not empty, exactly one call of takeBatch waits for the turn.
func (e *Exec) queueStep(q *queuedStep) {
	e.mu.Lock()
	e.queued = append(e.queued, q)
	first := len(e.queued) == 1
	e.mu.Unlock()

	if first {
		e.inResidentTurn(e.takeBatch)
	}
}

// takeBatch takes the first steps of the queue. Those that it cannot send together, it sends alone.
func (e *Exec) takeBatch(err error) {
	batch, more := e.dequeue()
	if more {
		e.inResidentTurn(e.takeBatch)
	}

	if err == nil && len(batch) > 1 {
		batch = e.exchangeBatch(batch)
	}
	for _, q := range batch {
		if err != nil {
			q.done <- result{err: err}
		} else if q.ctx.Err() == nil {
			q.begun.Store(true)
			q.done <- e.exchangeWithResident(q.ctx, q.step, q.frame)
		}
	}
}

func (e *Exec) dequeue() (batch []*queuedStep, more bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	n, size := 1, len(e.queued[0].frame)
	for ; n < min(len(e.queued), maxBatch); n++ {
		if size += len(e.queued[n].frame); size > maxBatchBytes {
			break
		}
	}

	batch = slices.Clone(e.queued[:n])
	e.queued = slices.Delete(e.queued, 0, n)
	return batch, len(e.queued) > 0
}

// exchangeBatch returns the steps that still need a result. The caller has the turn.
func (e *Exec) exchangeBatch(batch []*queuedStep) (left []*queuedStep) {
	p := e.currentResident(context.Background()) // whoever has the process has a timeout
	if p == nil || e.retireIfExhausted(p) {
		return batch
	}

	batch = slices.DeleteFunc(batch, func(q *queuedStep) bool { return q.ctx.Err() != nil })
	if len(batch) < 2 || !p.batches.Load() {
		e.release(p, true)
		return batch
	}

	left, fault := e.invokeBatch(p, batch)
	e.release(p, fault == nil)
	if fault != nil && !e.isClosing() {
		e.noteResidentFault(fault)
	}
	return left
}

// invokeBatch is invoke for several steps. Each gets its result as soon as that arrives.
func (e *Exec) invokeBatch(p *process, batch []*queuedStep) (left []*queuedStep, fault error) {
	p.beginStderr(nil) // the process sends the steps' output as notices
	defer p.endStderr(&result{})

	var frames []byte
	calls, wrote := make([]*call, len(batch)), make(chan struct{})
	for i, q := range batch {
		at := bytes.Index(q.frame, stateMember)
		frames = append(append(append(frames, q.frame[:at]...), `,"batched":true`...), q.frame[at:]...)
		calls[i] = newCall(&q.step, wrote)
	}

	ctx := context.Background() // each step has a timeout
	if fault := p.expect(calls...); fault != nil {
		p.child.Kill(ctx)
		return batch, fault
	}
	written := p.send(frames, wrote)
	defer written()

	exhausted := false
	for i, q := range batch {
		var unwritten <-chan struct{}
		if i == len(batch)-1 {
			unwritten = wrote
		}

		q.begun.Store(true)
		a := p.await(ctx, calls[i], unwritten, e.o.StepTimeout)
		switch {
		case a.fault != nil:
			p.child.Kill(ctx)
			return slices.Concat(batch[i:], left), a.fault
		case a.err != nil && exhausted: // alone, the step would have got a new process
			left = append(left, q)
		default:
			reported, ok := errors.AsType[*agent.Error](a.err)
			exhausted = exhausted || ok && reported.Exhausted
			p.noteFailure(a.err)
			q.done <- a
		}
	}
	return left, nil
}
