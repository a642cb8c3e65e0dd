package executor

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/agent"
)

const (
	maxWatchedRuns = 4096 // bounds the memory of a loopWatch
	// evictionSample is the number of runs that a full loopWatch compares to choose one to forget.
	evictionSample = 8

	// maxDueTimers is far below MaxContinue, because a timer is meant to wait. It lets one catch up on missed periods.
	maxDueTimers = 100

	warnLoop = "a run keeps sending commands to itself without a delay"
)

// loopWatch finds the runs that keep sending commands to themselves without a delay. It knows a run only while such
// commands are pending, and keeps nothing on disk. The zero value is ready, and it is safe for concurrent use.
type loopWatch struct {
	// size counts the entries of both maps, so that a step needs no lock while they are empty.
	size atomic.Int64

	mu   sync.Mutex
	runs map[int64]selfCommands
	// timers has an entry for each timer that was due when it was set. The value is the length of its chain of such
	// timers.
	timers map[timerKey]int64
}

type timerKey struct {
	run     int64
	inputID string
}

// selfCommands describes the chains of a run's commands to itself. Any other input, including a timer, can start a
// chain. A backlog of such inputs starts many short chains, so a loop shows in their average length.
type selfCommands struct {
	pending int   // commands that no step has consumed yet
	chains  int64 // steps that have started a chain
	steps   int64 // steps that have started or extended a chain
	inChain bool  // the run's last input was its own command
	warned  bool
}

// loopStep is what a loopWatch needs to know of a committed step.
type loopStep struct {
	sent      int // commands to the run itself without a delay
	hasInput  bool
	ownInput  bool // the input was one of the run's commands to itself
	continues bool
	endsRun   bool
}

// warnOfLoop logs once that a run has commanded itself in MaxContinue steps in a row. The loop may be intended, so it
// goes on.
func (e *Executor) warnOfLoop(c *claim, plan *stepPlan) {
	e.warnOfTimerLoop(c, plan)

	s := loopStep{hasInput: c.input != nil, continues: plan.next == agent.Continue, endsRun: plan.endsRun()}
	for i := range plan.local {
		a := &plan.local[i]
		toOwnRun := a.Run == c.name && a.Agent == c.agent && !a.Routed
		if toOwnRun && a.Source != "timer" {
			s.sent++
		}
	}
	if s.sent == 0 && e.loops.size.Load() == 0 {
		return
	}

	s.ownInput = s.hasInput && strings.HasPrefix(c.input.Source, "/"+e.node+"/"+c.tenant+"/"+c.name+"/")
	if steps, looping := e.loops.observe(c.run, s, e.o.MaxContinue); looping {
		e.stepLog(c).Warn(warnLoop, "steps", steps,
			"hint", "unless this loop is intended, give the command a delay with the field in, or stop sending it")
	}
}

// warnOfTimerLoop logs once that a run's timers keep setting timers that are already due. A delay of a millisecond
// counts as none. It is the shortest that an SDK can give a timer, because zero makes an ordinary command.
func (e *Executor) warnOfTimerLoop(c *claim, plan *stepPlan) {
	var due []string
	for i := range plan.local {
		a := &plan.local[i]
		if a.Source != "timer" {
			continue
		}

		alreadyDue := a.In <= time.Millisecond && a.AtUS <= plan.occurred
		toOwnRun := a.Run == c.name && !a.Routed
		if alreadyDue && toOwnRun {
			due = append(due, a.ID)
		}
	}
	if c.input == nil {
		return
	}
	if len(due) == 0 && e.loops.size.Load() == 0 {
		return
	}

	if e.loops.observeTimers(c.run, c.input.ID, plan.freed, due) {
		e.stepLog(c).Warn(warnLoop, "steps", maxDueTimers, "timer", c.input.Type,
			"hint", "the timer is already due whenever it is set; unless this loop is intended, set it for a later time")
	}
}

// observe counts a step. It reports a run once, when its chains have an average of limit steps.
func (w *loopWatch) observe(run int64, s loopStep, limit int64) (steps int64, looping bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	r, known := w.runs[run]
	r.count(s)
	atLimit := r.steps/max(r.chains, 1) >= limit
	if atLimit && !r.warned && !s.endsRun {
		r.warned = true
		looping = true
	}

	chainGoesOn := r.pending != 0 || (r.inChain && s.continues)
	switch {
	case s.endsRun || !chainGoesOn:
		delete(w.runs, run)
	case known:
		w.runs[run] = r
	default:
		w.runs = withRoom(w.runs, func(r selfCommands) int64 { return r.steps })
		w.runs[run] = r
	}

	w.size.Store(int64(len(w.runs) + len(w.timers)))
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

// observeTimers counts a step that has consumed the input with an ID, cancelled others, and set timers that are already
// due. It reports the step that makes a chain of such timers maxDueTimers long.
func (w *loopWatch) observeTimers(run int64, consumed string, cancelled, due []string) (looping bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	length := w.timers[timerKey{run, consumed}] + 1
	delete(w.timers, timerKey{run, consumed})
	for _, id := range cancelled {
		if !slices.Contains(due, id) { // another input that replaces the timer does not end its chain
			delete(w.timers, timerKey{run, id})
		}
	}

	for _, id := range due {
		key := timerKey{run, id}
		w.timers = withRoom(w.timers, func(length int64) int64 { return length })
		w.timers[key] = max(w.timers[key], length)
	}

	w.size.Store(int64(len(w.runs) + len(w.timers)))
	return len(due) > 0 && length == maxDueTimers
}

// withRoom returns m with room for another entry. From a random sample of a full map, it deletes the entry with the
// fewest steps, which is furthest from a warning.
func withRoom[K comparable, V any](m map[K]V, steps func(V) int64) map[K]V {
	if m == nil {
		return map[K]V{}
	}
	if len(m) < maxWatchedRuns {
		return m
	}

	var victim K
	sampled := 0
	for key, v := range m {
		if sampled == 0 || steps(v) < steps(m[victim]) {
			victim = key
		}
		sampled++
		if sampled == evictionSample {
			break
		}
	}
	delete(m, victim)
	return m
}
