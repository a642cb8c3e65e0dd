package agenthost

import (
	"bytes"
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"postrider/agent"
	"postrider/internal/rawjson"
	"postrider/internal/retry"
)

// A function's result normally takes a wake and a step of its own, and so two more commits. If the function is quick, the
// wake instead revises the reply that has started it, before that is committed. The revised reply still defers, so the
// executor lets the same inputs go first. Only the node waits: the process goes on with other steps, and a function that
// crashes it cannot take the first reply with it.

// A reply waits for its revision while the function is already running, but the run's inputs wait too. It waits longer
// while the process or its reader is busy, because a loaded node could least afford the further step.
const (
	revisionWait    = 5 * time.Millisecond
	maxRevisionWait = 50 * time.Millisecond
)

// revisable is a deferral whose reply may still be revised.
type revisable struct {
	context.Context
	from  *process
	id    string
	state atomic.Pointer[json.RawMessage]

	// original is the reply's state, whose entries need not be parsed again. It is nil once a revision would be too late.
	original atomic.Pointer[json.RawMessage]
}

// expectRevision returns nil unless a reply that defers should wait. Effects must not be delayed. A later attempt does not
// wait either, because the node may have refused the revised state, and each refusal would repeat the function.
func (p *process) expectRevision(until context.Context, step *agent.Step, e *agent.Effects) *revisable {
	effects := len(e.Events) + len(e.Commands) + len(e.Messages) + len(e.Calls) + len(e.Cancel) + len(e.CancelCalls) +
		len(e.CancelUnapproved) + len(e.CancelUnstarted)
	if !p.revises.Load() || step.Input != nil || step.Attempt > 1 || effects > 0 || e.Withdraw != "" {
		return nil
	}

	r := &revisable{Context: until, from: p, id: step.ID()}
	r.original.Store(new(e.State))
	return r
}

// AwaitRevision returns the state that replaces that of the reply, or nil if none comes in time.
func (r *revisable) AwaitRevision() json.RawMessage {
	for range maxRevisionWait / revisionWait {
		if !retry.Sleep(r, r.from.revisionWait) || !r.from.isBusy() {
			break
		}
	}

	r.original.Store(nil)
	if state := r.state.Swap(nil); state != nil {
		return *state
	}
	return nil
}

// isBusy reports whether the process has a step, or output that has yet to be handled.
func (p *process) isBusy() bool {
	return p.inFlight() != nil || p.child.HasOutput() || p.decoding.Load()
}

// handleWake handles a wake with a revision, and reports whether a line is one. It ignores an invalid revision, because
// the next step then brings the same result, and fails in the usual way.
func (p *process) handleWake(line []byte) bool {
	rest, ok := bytes.CutPrefix(line, []byte(`{"wake":`))
	if !ok {
		return false
	}
	run, end, err := rawjson.StringAt(rest, 0)
	if err != nil {
		return false
	}
	reply, ok := bytes.CutPrefix(rest[end:], []byte(`,"revision":`))
	if !ok {
		return false
	}

	p.wakes.mu.Lock()
	expected := p.wakes.byRun[string(run)].revised
	p.wakes.mu.Unlock()

	if expected != nil {
		expected.revise(bytes.TrimSuffix(reply, []byte("}")))
	}
	p.wake(string(run))
	return true
}

func (r *revisable) revise(line []byte) {
	original := r.original.Load()
	if original == nil {
		return
	}

	reply, err := agent.DecodeReplyAfter(line, *original)
	if err == nil && reply.ID == r.id && reply.Defer && reply.Effects.State != nil {
		r.state.Store(&reply.Effects.State)
	}
}
