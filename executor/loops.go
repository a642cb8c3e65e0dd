package executor

import (
	"strings"
	"sync"
	"sync/atomic"

	"postrider/agent"
)

const (
	maxWatchedRuns = 4096 // bounds the memory of a loopWatch
	evictionSample = 8    // runs from which a full loopWatch forgets one
)

// loopWatch finds the runs that keep sending commands to themselves without a delay. It knows a run only while such
// commands are pending, and keeps nothing on disk. The zero value is ready, and it is safe for concurrent use.
type loopWatch struct {
	size atomic.Int64 // len(runs), so that other steps need no lock

	mu   sync.Mutex
	runs map[int64]selfCommands
}

// selfCommands describes the chains of a run's commands to itself. Any other input, including a timer, can start a
// chain. A backlog of such inputs starts many short chains, so a loop shows in their average length.
type selfCommands struct {
	pending int   // commands that no step has consumed yet
	chains  int64 // steps that have started a chain
	steps   int64 // steps that have started or extended one
	inChain bool  // the run's last input was its own command
	warned  bool
}

// loopStep is what a loopWatch needs to know of a committed step.
type loopStep struct {
	sent      int // commands to the run itself without a delay
	hasInput  bool
	ownInput  bool // the input was such a command
	continues bool
	endsRun   bool
}

// warnOfLoop logs once that a run has commanded itself in MaxContinue steps in a row. The loop may be intended, so it
// goes on.
func (e *Executor) warnOfLoop(c *claim, plan *stepPlan) {
	s := loopStep{hasInput: c.input != nil, continues: plan.next == agent.Continue, endsRun: plan.endsRun()}
	for i := range plan.local {
		if a := &plan.local[i]; a.Run == c.name && a.Agent == c.agent && !a.Routed && a.Source != "timer" {
			s.sent++
		}
	}
	if s.sent == 0 && e.loops.size.Load() == 0 {
		return
	}

	s.ownInput = s.hasInput && strings.HasPrefix(c.input.Source, "/"+e.node+"/"+c.tenant+"/"+c.name+"/")
	if steps, looping := e.loops.observe(c.run, s, e.o.MaxContinue); looping {
		e.stepLog(c).Warn("a run keeps sending commands to itself without a delay", "steps", steps,
			"hint", "unless this loop is intended, give the command a delay with the field in, or stop sending it")
	}
}

// observe counts a step. It reports a run once, when its chains have an average of limit steps.
func (w *loopWatch) observe(run int64, s loopStep, limit int64) (steps int64, looping bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	r, known := w.runs[run]
	r.count(s)
	if r.steps/max(r.chains, 1) >= limit && !r.warned && !s.endsRun {
		r.warned, looping = true, true
	}

	switch {
	case s.endsRun, r.pending == 0 && !(r.inChain && s.continues):
		delete(w.runs, run)
	case known:
		w.runs[run] = r
	default:
		w.makeRoom()
		w.runs[run] = r
	}

	w.size.Store(int64(len(w.runs)))
	return r.steps, looping
}

func (r *selfCommands) count(s loopStep) {
	if s.hasInput {
		r.inChain = s.ownInput
	}
	if s.ownInput {
		r.pending = max(r.pending-1, 0) // it may have been sent before a restart
	}
	if s.sent == 0 {
		return
	}

	r.pending += s.sent
	r.steps++
	if !r.inChain {
		r.chains++
	}
}

// makeRoom forgets a run if the watch is full. Of a random sample, it picks the one that is furthest from a warning.
func (w *loopWatch) makeRoom() {
	if w.runs == nil {
		w.runs = map[int64]selfCommands{}
	}
	if len(w.runs) < maxWatchedRuns {
		return
	}

	var victim, fewest int64
	sampled := 0
	for run, r := range w.runs {
		if sampled == 0 || r.steps < fewest {
			victim, fewest = run, r.steps
		}
		if sampled++; sampled == evictionSample {
			break
		}
	}
	delete(w.runs, victim)
}
