package kind

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
)

// notice is a line that a resident process writes about a run's functions. It names the run as TENANT/RUN.
type notice struct {
	Wake string

	Output     *string
	Run, Agent string
}

// wakes has the runs whose next step a process has deferred.
type wakes struct {
	mu    sync.Mutex
	byRun map[string]wake
}

type wake struct {
	until context.Context
	end   context.CancelFunc
}

// handleNotice reports whether a line is a notice.
func (p *process) handleNotice(line []byte) bool {
	var n notice
	if !p.resident.Load() || json.Unmarshal(line, &n) != nil {
		return false
	}
	if n.Output == nil {
		p.wake(n.Wake)
		return n.Wake != ""
	}

	if text := (*n.Output)[:min(len(*n.Output), maxLogLine)]; p.logLimit.Allow(text, p.reportDropped) {
		tenant, run, _ := strings.Cut(n.Run, "/")
		p.stepLog.Info("agent stderr", "agent", n.Agent, "tenant", tenant, "run", run, "text", text)
	}
	return true
}

// noteReply returns the context that the run's next wake ends, or nil if the reply does not defer. The reply may never
// be committed, so an earlier deferral shares that context, or ends now.
func (p *process) noteReply(run string, defers bool) context.Context {
	if !defers {
		p.wake(run)
		return nil
	}

	p.wakes.mu.Lock()
	defer p.wakes.mu.Unlock()
	w, ok := p.wakes.byRun[run]
	if !ok {
		w.until, w.end = context.WithCancel(p.reading)
		p.wakes.byRun[run] = w
	}
	return w.until
}

func (p *process) wake(run string) {
	p.wakes.mu.Lock()
	defer p.wakes.mu.Unlock()

	if w, ok := p.wakes.byRun[run]; ok {
		w.end()
		delete(p.wakes.byRun, run)
	}
}
