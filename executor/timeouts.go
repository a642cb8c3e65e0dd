package executor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/runstate"
	"postrider/internal/errcode"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

// The executor remembers which steps of a run have timed out. While it does, the run takes one step at a time, and only
// the scheduler starts it. The scheduler first clears a stalled topic out of the way of the run's timer, and then limits
// the steps that may time out again; see stall.go.

const (
	// stalledAfter is how many timeouts of one message, or messages in a row that time out, show that a message or a
	// topic hangs.
	stalledAfter = 2
	// forgetTimeouts is how long a run's record is kept after its last timeout.
	forgetTimeouts = 24 * time.Hour

	// timerOverlap is how far a search for a due timer repeats the previous one, because a tick is stored after its due
	// time.
	timerOverlap = time.Minute

	stalledCause  = "messages that keep timing out were holding up a timer"
	stalledReason = "not handled, because steps on its topic keep timing out and it was holding up a due timer"
	hangingReason = "not retried again, because its step keeps timing out and it was holding up a due timer"
)

// stepKind groups the steps that probably run the same code: by their topic, or else by their input's type.
type stepKind struct{ topic, inputType string }

func stepKindOf(topic, inputType string) stepKind {
	if topic != "" {
		return stepKind{topic: topic}
	}
	return stepKind{inputType: inputType}
}

// timeoutSeries describes the timeouts in a row of one kind of step, within one backlog.
type timeoutSeries struct {
	inputs    int   // number of inputs that have timed out
	lastInput int64 // inbox.id of the latest input that has timed out
	attempts  int   // attempts of lastInput that have timed out
	endUS     int64 // steady time of the latest timeout
}

// concerns reports whether an input was already waiting at the latest timeout. The cause may be gone for a later one.
func (s timeoutSeries) concerns(dueUS int64) bool { return s.inputs > 0 && dueUS <= s.endUS }

// with adds a timeout of c's step.
func (s timeoutSeries) with(c *claim, nowUS int64) timeoutSeries {
	if c.input == nil || !s.concerns(c.input.dueUS) {
		s = timeoutSeries{}
	}
	if s.inputs == 0 || c.inputRow() != s.lastInput {
		s = timeoutSeries{inputs: s.inputs + 1, lastInput: c.inputRow()}
	}

	s.attempts++
	s.endUS = nowUS
	return s
}

// runTimeouts is the record of one run. Only the run's worker and, while there is none, the scheduler use it.
type runTimeouts struct {
	inARow   map[stepKind]timeoutSeries
	lastStep bool // the run's last step has timed out
	// cleared means that messages were refused for the sake of a timer since the run's last step.
	cleared bool
	// timerFromUS is a steady time before which no timer is due, so that a long queue is searched only once.
	timerFromUS int64
	at          time.Time
}

// timeoutLog has the records by run.
type timeoutLog struct{ runs sync.Map }

func (l *timeoutLog) of(run int64) *runTimeouts {
	stored, _ := l.runs.Load(run)
	r, _ := stored.(*runTimeouts)
	return r
}

// note records how the step of c has ended.
func (l *timeoutLog) note(c *claim, timedOut bool, nowUS int64) {
	run, old := c.run, l.of(c.run)
	if old == nil && !timedOut {
		return
	}

	var kind stepKind
	if c.input != nil {
		kind = stepKindOf(c.input.topic, c.input.Type)
	}

	r := &runTimeouts{inARow: map[stepKind]timeoutSeries{}, lastStep: timedOut, timerFromUS: math.MinInt64}
	if old != nil {
		r.inARow = maps.Clone(old.inARow)
		r.at = old.at
	}
	if timedOut {
		r.inARow[kind] = r.inARow[kind].with(c, nowUS)
		r.at = time.Now()
	} else {
		delete(r.inARow, kind)
	}

	if len(r.inARow) == 0 {
		l.runs.Delete(run)
	} else {
		l.runs.Store(run, r)
	}
}

// expire drops the old records, such as those of runs that have ended.
func (l *timeoutLog) expire() {
	l.runs.Range(func(run, r any) bool {
		if time.Since(r.(*runTimeouts).at) > forgetTimeouts {
			l.runs.CompareAndDelete(run, r)
		}
		return true
	})
}

// observeTimeout records whether an attempt has timed out.
func (e *Executor) observeTimeout(a *attempt) {
	took := time.Since(a.begin)
	timedOut := a.err != nil && (errors.Is(a.err, errcode.ErrNoReply) || took >= e.o.StepDeadline || failedSlowly(a, took))
	if timedOut {
		a.worker.pool.slow.noteTimeout(took, e.timeouts.of(a.claim.run) == nil)
	}
	e.timeouts.note(a.claim, timedOut, e.store.SteadyUS())
}

// failedSlowly reports whether a failure has held up an unattended run as a timeout does, for example because a driver
// has a timeout of its own.
func failedSlowly(a *attempt, took time.Duration) bool {
	reported, ok := errors.AsType[*agent.Error](a.err)
	if ok && (reported.Code == agent.Busy || reported.Code == agent.Broken) { // the input is not to blame
		return false
	}
	return a.traits.unattended && took >= slowAttempt
}

// prediction is what the scheduler expects of a due run's next step.
type prediction int

const (
	ordinaryStep prediction = iota
	mayTimeOut
	// precedesTimer may time out too, but goes first because the run has a due timer.
	precedesTimer
	// undecided means that the run's worker or queue is changing, and another scan follows.
	undecided
)

// assess returns the prediction for a due run, after refusing the messages that would hold up its timer.
func (e *Executor) assess(ctx context.Context, run int64, agentName string) (prediction, error) {
	r := e.timeouts.of(run)
	if r == nil {
		return ordinaryStep, nil
	}
	if e.isActive(run) {
		return undecided, nil
	}

	next, err := inbox.ReadUpcoming(ctx, e.store, run)
	if err != nil {
		return ordinaryStep, err
	}
	series := r.inARow[stepKindOf(next.Topic, next.Type)]
	topicHangs := series.inputs >= stalledAfter
	hangs := next.Topic != "" && series.concerns(next.DueUS) && (topicHangs || series.attempts >= stalledAfter)

	if t := e.traitsOf(agentName); hangs && t.unattended && !t.workflow {
		nowUS := e.store.SteadyUS()
		timer, err := inbox.FirstDueTimer(ctx, e.store, run, r.timerFromUS)
		if err != nil {
			return ordinaryStep, err
		}

		stalled := inbox.Stalled{Run: run, Timer: timer, Topic: next.Topic}
		switch {
		case timer == 0:
			r.timerFromUS = nowUS - timerOverlap.Microseconds()
		case !topicHangs && next.Row != series.lastInput: // its attempt shows whether the topic hangs
			return precedesTimer, nil
		case !topicHangs:
			stalled.Only = next.Row
			fallthrough
		default:
			r.cleared = true
			return e.refuseStalled(ctx, agentName, stalled)
		}
	}

	switch {
	case series.inputs > 0:
		return mayTimeOut, nil
	case !r.lastStep || next.Urgent:
		return ordinaryStep, nil
	case r.cleared:
		return precedesTimer, nil
	}
	return mayTimeOut, nil
}

// refuseStalled makes dead letters of messages that are ahead of a timer, and reports that as a failure.
func (e *Executor) refuseStalled(ctx context.Context, agentName string, stalled inbox.Stalled) (prediction, error) {
	run, reason := stalled.Run, stalledReason
	if stalled.Only != 0 {
		reason = hangingReason
	}
	cause, id := retry.Cause{Subject: "agent " + agentName, Text: stalledCause}, fmt.Sprint(run, e.store.SteadyUS())

	var refused int
	err := e.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		refused, err = inbox.RefuseAhead(ctx, tx, stalled, reason)
		if err != nil {
			return err
		}
		if refused == 0 {
			return nil
		}

		if count, report := e.failures.Peek(cause, id); report {
			return runstate.ReportFailure(ctx, tx, run, cause.Text, count, runstate.Cause{})
		}
		return nil
	})
	if err != nil {
		return mayTimeOut, err
	}
	if refused == 0 {
		return mayTimeOut, nil
	}

	if _, report := e.failures.Add(cause, id); report {
		e.o.Notify()
	}
	e.wakeScheduler.Signal()
	return undecided, nil
}
