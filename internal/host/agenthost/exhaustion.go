package agenthost

import (
	"errors"

	"postrider/agent"
)

// noteFailure tells the process's supervisor of an error that the agent has reported.
func (p *process) noteFailure(err error) {
	if reported, ok := errors.AsType[*agent.Error](err); ok && reported.Code != agent.Busy {
		p.child.NoteFailure(reported.Exhausted)
	}
}

// confirmsExhaustion reports whether to believe a step that blames a lack of memory or descriptors. An absurd size in one
// run's data has the same symptom. So while other runs have functions in flight, it takes the reports of two runs.
func (p *process) confirmsExhaustion(step *agent.Step) bool {
	w, run := &p.wakes, step.Tenant+"/"+step.Run
	w.mu.Lock()
	defer w.mu.Unlock()

	others := len(w.byRun)
	if _, deferred := w.byRun[run]; deferred {
		others--
	}

	earlier := w.exhaustedRun
	w.exhaustedRun = run
	return others == 0 || earlier != "" && earlier != run
}

// retireIfExhausted stops an acquired process that has run out of descriptors or memory, and reports whether it did.
func (e *Exec) retireIfExhausted(p *process) bool {
	reason := p.child.NeedsReplacing(&e.replacements, e.name)
	if reason == "" {
		return false
	}

	e.log.Warn("replacing an agent process", "pid", p.child.PID, "reason", reason)
	e.mu.Lock()
	p.outdated = true
	e.mu.Unlock()
	e.release(p, true)
	return true
}
