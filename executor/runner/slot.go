package runner

import (
	"context"
	"sync"
	"time"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/internal/glob"
)

// slot is the place of one attempt in its tool's queue.
type slot struct {
	q *queue
	// row is the call's row. It is negative if the slot has a reservation, because the call is not stored yet.
	row int64

	// reservation is set if a step may store the call as started. agent is the agent of that step.
	reservation *calls.Reservation
	agent       string

	call     *calls.Call // set when the call has started
	function boundTool   // nil: none
	endTurn  func()      // of a limitedTool; nil: none
	freed    sync.Once
	awaited  bool // other calls waited for the slot when it was freed
	last     bool // the call has ended, and has unblocked no other
}

// callRow returns the row of the slot's call, which must be stored.
func (s *slot) callRow() int64 {
	if s.call != nil {
		return s.call.Row
	}
	return s.row
}

// declared returns what the process of an app declares about the tool.
func (s *slot) declared() (needsApproval, idempotent bool) {
	if s.function == nil {
		return false, false
	}
	return s.function.Declared()
}

// free lets the next call of the tool start.
func (s *slot) free() {
	s.freed.Do(func() {
		if s.function != nil {
			s.function.Release()
		}
		if s.endTurn != nil {
			s.endTurn()
		}
		s.awaited = s.q.leave(s.row)
	})
}

// Reserve begins the attempt of a call that a step of an agent is about to store, so that the step's commit can include the
// call's start. The tool is invoked after that commit. Reserve returns nil if the call must wait for a scan.
func (r *Runner) Reserve(tool, agent string) *calls.Reservation {
	_, key := r.find(tool)
	if _, slow := r.slow.Load(key); slow || r.IsTransactional(tool) {
		return nil
	}
	limit := r.concurrency(tool)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.launch == nil || r.halted != "" {
		return nil
	}

	r.reservations++
	s := &slot{q: r.queue(tool), row: -r.reservations, agent: agent}
	if !s.q.admitNew(s.row, limit) {
		return nil
	}

	s.reservation = &calls.Reservation{Prepared: make(chan struct{}), Outcome: make(chan calls.StartOutcome, 1)}
	r.launch(s)
	return s.reservation
}

// beginReserved is begin for a slot with a reservation. A call that it leaves pending gets an ordinary attempt, which
// handles whatever is in its way.
func (r *Runner) beginReserved(
	ctx context.Context, s *slot, tool agent.Tool, key string,
) (_ agent.Tool, request *agent.ToolRequest, err error) {
	name := s.q.tool
	tool, err = r.prepare(ctx, tool, key, s)

	declaredApproval, declaredIdempotent := s.declared()
	isReady := err == nil && ctx.Err() == nil
	if isReady && !declaredApproval && !r.needsApproval(ctx, name) {
		if held, _ := r.holdOf(name); !held {
			s.reservation.Terms = &calls.Terms{DeclaredIdempotent: declaredIdempotent}
		}
	}
	close(s.reservation.Prepared)
	if s.reservation.Terms == nil {
		return nil, nil, nil
	}

	outcome := <-s.reservation.Outcome // the step's write has no unlimited wait
	s.call = outcome.Call
	if s.call == nil {
		return nil, nil, nil
	}
	s.q.bind(s.row, s.call.Row)
	if outcome.Err != nil {
		return nil, nil, outcome.Err
	}

	request = s.call.ToolRequest(outcome.Args)
	request.Idempotent = declaredIdempotent || glob.Match(r.o.Idempotent, name)
	return tool, request, nil
}

// allowReservations sets the function that starts an attempt. With nil, no more slots are reserved.
func (r *Runner) allowReservations(launch func(*slot)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.launch = launch
}

// notePreparation remembers whether a tool takes too long to get ready for a step to wait for it.
func (r *Runner) notePreparation(key string, took time.Duration) {
	if took < calls.ReservationWait {
		r.slow.Delete(key)
	} else if r.hasKey(key) {
		r.slow.Store(key, true)
	}
}
