package device

import (
	"slices"
	"time"
)

// A timer that is later than lateTimer shows that the node was down.
const lateTimer = time.Second

// takeReport tells confirmations, travel, contradictions, cut-offs and changes by hand apart.
func (s *step) takeReport(value Value) {
	isKnown, changed := s.knowsHistory(), !same(value, s.Reported)
	uncommanded := changed && !s.matchCommand(value)
	s.noteReport(value, false)

	if s.agrees(value, s.Wanted) {
		s.confirmByReport()
		return
	}
	if uncommanded && s.endByAutoOff(value) {
		return
	}
	mayFollowCommand := !isKnown || s.justSent()
	if s.group.ByHand > 0 && mayFollowCommand {
		uncommanded = false
	}

	if s.Travel == nil {
		s.judge(value, uncommanded, false)
		return
	}
	s.Travel.Underway = true
	if changed {
		s.Travel.Uncommanded = uncommanded
	}
}

// takeRetained takes a report of any age, which is therefore no change, and stops no repeats.
func (s *step) takeRetained(value Value) {
	hasLiveReport := !s.Retained && s.knowsHistory()
	switch {
	case !s.group.ReportOnChange && s.Wanted == nil:
		s.Reported = value
	case s.group.ReportOnChange && !hasLiveReport:
		s.noteReport(value, true)
	}
}

func (s *step) noteReport(value Value, retained bool) {
	s.Reported = value
	s.ReportedOn = &s.request.Branch
	s.Retained = retained
}

func (s *step) endTravel(extended bool) {
	mayHaveLostReports := s.underway() && s.request.Late > lateTimer
	if mayHaveLostReports && !extended {
		s.timer("arrive", s.group.Travel, true)
		return
	}

	ended := s.Travel
	s.Travel = nil
	if ended != nil && ended.Underway {
		s.judge(s.Reported, ended.Uncommanded, true)
	}
}

// settle stops expecting answers to earlier commands, once a confirmation has stood for a while.
func (s *step) settle() {
	isConfirmed := !s.Awaiting && !s.ConfirmedAt.IsZero()
	if !isConfirmed || s.underway() {
		return
	}
	if s.Presumed && slices.ContainsFunc(s.InFlight, func(v Value) bool { return !s.agrees(s.Reported, v) }) {
		return // silence does not show that the device has missed those
	}

	if s.since(s.ConfirmedAt) >= s.group.Retry {
		s.InFlight = []Value{}
		s.Corrections = 0
	}

	isIdle := len(s.InFlight) == 0 && len(s.Holds) == 0
	if isIdle && s.group.Rest == nil {
		s.Previous = nil
		s.Wanted = nil
	}
}

// judge lets a value other than the wanted one stand, or reverses it.
func (s *step) judge(value Value, uncommanded, afterTravel bool) {
	switch {
	case uncommanded && s.yieldsToHand():
		s.setByHand(value)
	case uncommanded && s.isCutOff(value):
		s.cutOff()
	case s.Wanted != nil:
		s.correct(afterTravel)
	}
}

// matchCommand takes a change as the answer to the oldest command that explains it, and reports whether there is one.
func (s *step) matchCommand(value Value) bool {
	i := slices.IndexFunc(s.InFlight, func(commanded Value) bool { return s.agrees(value, commanded) })
	if i >= 0 && !s.agrees(s.Reported, s.InFlight[i]) { // else it only rounds an earlier answer
		s.InFlight = s.InFlight[i+1:]
	}
	return i >= 0
}

func (s *step) confirmByReport() {
	if s.Travel != nil {
		s.Travel.Underway = false
	}

	mayBeOlder := len(s.InFlight) > 1 && s.since(s.ReplacedAt) < s.group.Retry
	if !mayBeOlder && s.Call == nil {
		s.confirm()
	}
}

// yieldsToHand reports whether a change by hand would stand.
func (s *step) yieldsToHand() bool {
	return s.group.ByHand > 0 && !slices.ContainsFunc(s.Holds, (*Hold).isOperatorLock)
}

// isCutOff reports whether an uncommanded value ends the holds. With ByHand, a person may have set it.
func (s *step) isCutOff(value Value) bool {
	mayCutOff := s.group.CutOff && s.group.ByHand == 0
	wasHeld := !s.ConfirmedAt.IsZero() && s.lastOfWanted() != nil
	return mayCutOff && wasHeld && same(value, s.rest())
}

// endByAutoOff ends the holds if the device returns to rest at their deadline. Its own timer may be a little fast.
func (s *step) endByAutoOff(value Value) bool {
	last := s.lastOfWanted()
	if last == nil || !same(value, s.rest()) {
		return false
	}

	var margin time.Duration
	if s.group.AutoOff {
		margin = time.Second + last.duration()/100
	}
	if s.timeLeft(last) > margin {
		return false
	}
	s.expire(last.Until.Time)
	return true
}
