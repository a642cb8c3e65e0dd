package device

import (
	"fmt"
	"math"
	"time"

	"postrider/agent"
	"postrider/internal/secret"
)

const (
	// maxDelay limits the time between repeats, and between reminders, which the node's health forgets after 10
	// minutes.
	maxDelay = 5 * time.Minute

	maxCorrectionDelay = time.Minute
	maxInFlight        = 32

	// A device counts as unconfirmed after patience times Retry, plus Travel.
	patience = 6
)

// update ends a step with at most one command.
func (s *step) update(wanted Value) {
	if wanted == nil {
		s.Wanted = nil
		s.ConfirmedAt = moment{}
		s.InFlight = []Value{}
		if s.Travel != nil {
			s.Travel = nil
			s.cancelTimer("arrive")
		}
		s.stop(s.Reported, false)
		return
	}

	if !same(wanted, s.Wanted) {
		s.Wanted = wanted
		s.ConfirmedAt = moment{}
		s.ReplacedAt = moment{}
		if s.Awaiting || s.Presumed {
			s.ReplacedAt = s.SentAt
		}
		s.InFlight = append(s.InFlight[max(0, len(s.InFlight)+1-maxInFlight):], wanted)
		s.restart()
	}

	if s.due && s.group.Travel > 0 { // not for a renewal, or a report might never be judged
		s.Travel = &travel{}
		s.timer("arrive", s.group.Travel, nil)
	}

	var until moment
	last := s.lastOfWanted()
	if last != nil && s.group.AutoOff {
		until = last.Until
	}
	if s.due || !until.Equal(s.SentUntil.Time) {
		s.SentAt = moment{s.now}
		s.SentUntil = until
		s.send(s.timeLeft(last))
	}

	if s.hasNothingToReport() {
		s.presume()
	}
}

func (s *step) restart() {
	s.Repeats = 0
	s.Corrections = 0
	s.due = true
}

func (s *step) repeat(correction bool) {
	s.Repeats++
	if correction {
		s.Corrections++
	}
	s.due = true
}

func (s *step) confirm() {
	if s.Awaiting || s.Presumed {
		s.ConfirmedAt = moment{s.now}
		s.Repeats = 0
		s.tookEffect(s.Wanted)
		s.stop(s.Wanted, false)
	}
}

// justSent reports whether a report may be the old state, with which zigbee2mqtt first answers a command.
func (s *step) justSent() bool { return s.Awaiting && s.since(s.SentAt) < s.group.Retry/2 }

// correct answers a contradicting report. That backs off too, because a stuck device contradicts every command.
func (s *step) correct(afterTravel bool) {
	limit := maxCorrectionDelay
	if afterTravel {
		limit = maxDelay
	}
	delay := s.backoff(s.Corrections-1, limit)
	wait := delay - s.since(s.SentAt)
	isFirstContradiction := !s.Awaiting && s.Corrections == 0

	switch {
	case s.Call != nil:
	case wait <= 0 || isFirstContradiction:
		s.repeat(true)
	case delay < maxCorrectionDelay || !s.justSent():
		s.await()
		s.timer("repeat", wait, true)
	}
}

func (s *step) finishCall(id string, ok bool) {
	if s.Call == nil || id != *s.Call { // a later call has replaced it
		return
	}

	s.Call = nil
	if ok {
		s.confirm()
	} else {
		s.timer("repeat", s.backoff(s.Repeats, maxDelay), nil)
	}
}

func (s *step) overdue(extended bool) {
	wasDown := s.request.Late > s.group.Retry
	followsARepeat := s.underway() && s.Corrections == 0
	mayExtend := !s.Unconfirmed && !extended
	if mayExtend && (wasDown || followsARepeat) {
		s.timer("overdue", s.patience(), true)
		return
	}

	s.tell(unconfirmed, s.Wanted, "", s.explain())
	s.Unconfirmed = s.declared
	if s.declared {
		s.timer("overdue", maxDelay, nil)
	} else { // its reports no longer arrive
		s.stop(nil, false)
	}
}

// explain names the last report if it contradicts the command, and the option with which it would confirm that.
func (s *step) explain() string {
	hasAnswered := s.Corrections > 0 || s.group.ReportOnChange
	contradicts := s.Reported != nil && !s.agrees(s.Reported, s.Wanted)
	if !hasAnswered || !contradicts {
		return ""
	}

	text, options := "; its last report was "+wordOf(s.Reported), "reads"
	if same(s.Reported, s.rest()) {
		return text
	}
	if distance(s.Reported, s.Wanted) < math.Inf(1) && !same(s.Wanted, s.rest()) {
		options = "tolerance or reads"
	}
	return fmt.Sprintf("%s (if that means %s, declare it with %s)", text, wordOf(s.Wanted), options)
}

// hasNothingToReport reports whether the command changes nothing on a device that reports only changes. A tool answers anyway.
func (s *step) hasNothingToReport() bool {
	mayBeSilent := s.group.ReportOnChange && s.declared && s.group.Tool == ""
	return mayBeSilent && s.Awaiting && s.agrees(s.Reported, s.Wanted)
}

// presume takes silence as a confirmation. The repeats continue, because the last report may be stale.
func (s *step) presume() {
	if s.ConfirmedAt.IsZero() {
		s.ConfirmedAt = moment{s.now}
	}
	s.stop(s.Wanted, true)

	if s.Repeats > 0 && !s.knowsHistory() { // the commands after a restore changed nothing
		s.ReportedOn = &s.request.Branch
		s.Retained = true
	}
}

func (s *step) send(left time.Duration) {
	delay := s.backoff(s.Repeats, maxDelay)
	s.await()
	s.cancelCall()

	// A queued message cannot be withdrawn, so that of a hold must not outlast a release for long.
	life, seconds := delay, 0
	if left != forever {
		life, seconds = min(s.group.Retry, left), int(min(math.Ceil(left.Seconds()), math.MaxInt32))
	}

	switch payload, err := s.encodeWanted(seconds); {
	case err != nil: // a failed step would lose its timer, and with it the return to rest
		s.group.Log.Error("cannot command a device", "agent", s.group.Name, "run", s.request.Run,
			"err", secret.Private{Summary: "the function that builds the command has failed", Text: explainFailure(err)})
		delay = s.backoff(s.Repeats, maxCorrectionDelay) // the app may be back soon
	case s.group.Tool == "":
		topic := TopicOf(s.group.Command, s.device)
		s.out.Messages = append(s.out.Messages, agent.Message{Topic: topic, Payload: payload, ExpiresIn: milliseconds(life)})
	default:
		s.Call = new(fmt.Sprintf("command-%d", s.request.Number))
		delay = maxDelay
		call := agent.Call{ID: *s.Call, Tool: s.group.Tool, Args: payload, ExpiresIn: milliseconds(min(maxDelay, left))}
		s.out.Calls = append(s.out.Calls, call)
	}

	s.timer("repeat", delay, nil)
}

func (s *step) await() {
	if !s.Awaiting {
		s.Awaiting = true
		s.Presumed = false
		s.timer("overdue", s.patience(), nil)
	}
}

func (s *step) patience() time.Duration {
	if s.Travel != nil {
		return patience*s.group.Retry + s.group.Travel
	}
	return patience * s.group.Retry
}

// stop ends the wait for a confirmation.
func (s *step) stop(value Value, presumed bool) {
	if s.Awaiting || s.Presumed {
		if !presumed {
			s.cancelTimer("repeat")
		}
		s.cancelTimer("overdue")
	}
	if s.Wanted == nil {
		s.cancelCall()
	}

	s.Awaiting = false
	s.Presumed = presumed
	if s.Unconfirmed {
		s.Unconfirmed = false
		s.tell(confirmed, value, "", "")
	}
}

func (s *step) cancelCall() {
	if s.Call != nil {
		s.out.CancelCalls = append(s.out.CancelCalls, *s.Call)
		s.Call = nil
	}
}

func (s *step) backoff(count int, limit time.Duration) time.Duration {
	return time.Duration(min(math.Ldexp(float64(s.group.Retry), min(count, 20)), float64(max(limit, s.group.Retry))))
}
