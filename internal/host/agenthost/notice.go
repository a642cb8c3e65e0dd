package agenthost

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/agent"
)

// notice is a line that a resident process writes about its functions. It names a run as TENANT/RUN.
type notice struct {
	Wake     string
	Full     *bool // functions have begun or ceased to wait for a place
	Features []string

	Output     *string
	Run, Agent string // "": the output is that of the step in flight
}

// wakes has the runs whose next step a process has deferred.
type wakes struct {
	mu    sync.Mutex
	byRun map[string]wake

	// exhaustedRun is the last run that has reported a lack of memory or descriptors; see confirmsExhaustion.
	exhaustedRun string
}

type wake struct {
	until context.Context
	end   context.CancelFunc

	// revised belongs to the latest reply. It is nil if that reply is final.
	revised *revisable
}

// handleNotice reports whether a line is a notice.
func (p *process) handleNotice(line []byte) bool {
	var n notice
	if !p.resident.Load() || json.Unmarshal(line, &n) != nil {
		return false
	}

	switch {
	case n.Wake != "":
		p.wake(n.Wake)
	case n.Full != nil && *n.Full:
		p.fullSince.Store(new(time.Now()))
	case n.Full != nil:
		p.fullSince.Store(nil)
	case n.Features != nil:
		p.batches.Store(slices.Contains(n.Features, "batches"))
		p.revises.Store(slices.Contains(n.Features, "revisions"))
	case n.Output != nil && n.Run == "":
		p.logLine(fromStderr, p.stepInFlight(), (*n.Output)[:min(len(*n.Output), maxLogLine)])
	case n.Output != nil:
		if text := (*n.Output)[:min(len(*n.Output), maxLogLine)]; p.logLimit.Allow(text, p.reportDropped) {
			tenant, run, _ := strings.Cut(n.Run, "/")
			p.stepLog.Info("agent stderr", "agent", n.Agent, "tenant", tenant, "run", run, "text", text)
		}
	default:
		return false
	}
	return true
}

// noteReply returns the result for a reply. If that defers, the result has the context that the run's next wake ends. The
// reply may never be committed, so an earlier deferral shares that context, or ends now.
func (p *process) noteReply(step *agent.Step, r agent.Reply) result {
	run := step.Tenant + "/" + step.Run
	if !r.Defer {
		p.wake(run)
		return result{effects: r.Effects}
	}

	p.wakes.mu.Lock()
	defer p.wakes.mu.Unlock()
	w, ok := p.wakes.byRun[run]
	if !ok {
		w.until, w.end = context.WithCancel(p.reading)
	}
	w.revised = p.expectRevision(w.until, step, &r.Effects)
	p.wakes.byRun[run] = w

	if w.revised != nil {
		return result{effects: r.Effects, until: w.revised}
	}
	return result{effects: r.Effects, until: w.until}
}

func (p *process) wake(run string) {
	p.wakes.mu.Lock()
	defer p.wakes.mu.Unlock()

	if w, ok := p.wakes.byRun[run]; ok {
		w.end()
		delete(p.wakes.byRun, run)
	}
}
