package device

import (
	"cmp"
	"slices"
	"time"

	"postrider/agent"
)

// maxHolds is low enough that one step can end and report all holds.
const maxHolds = 256

func (s *step) addHold(h *hold) {
	old, atRest := s.findHold(h.Holder), same(h.Value, s.rest())
	outlastsCutOff := h.Lock && atRest
	if s.CutOff && !outlastsCutOff {
		replacesHold := old != nil && !old.Lock
		if !replacesHold && !atRest {
			s.miss(h, "cut_off")
		}
		return
	}

	if old != nil && same(old.Value, h.Value) { // a renewal
		h.Accounted = old.Accounted
		old.Accounted = true
	}
	s.endHold(h.Holder, "released")

	left := min(h.Until.Sub(s.now), h.duration()-s.request.Late)
	if left <= 0 {
		s.miss(h, "late")
		return
	}
	if len(s.Holds) >= maxHolds {
		weakest := slices.MinFunc(s.Holds, func(a, b *hold) int { return cmp.Or(byRank(a, b), a.Until.Compare(b.Until.Time)) })
		s.endHold(weakest.Holder, "overridden")
	}

	s.Holds = append(s.Holds, h)
	s.setEndTimers(h, left)
	if h.isOperatorLock() {
		s.endHold(person, "")
	}
	if s.rest() == nil && s.Reported == nil {
		s.miss(h, "unknown_value")
	}
}

// endHold ends a holder's hold, if it has one. Without a reason, the hold has reached its deadline.
func (s *step) endHold(holder, reason string) {
	h := s.findHold(holder)
	if h == nil {
		return
	}

	s.cancelTimer("end at " + holder)
	s.cancelTimer("end in " + holder)
	switch {
	case h == s.ByHand:
		s.ByHand = nil
		return
	case s.ByHand != nil:
		reason = "by_hand"
	case s.CutOff:
		reason = "cut_off"
	case reason == "" && same(h.Value, s.Wanted):
		reason = "unconfirmed"
	}

	s.miss(h, cmp.Or(reason, "overridden"))
	s.Holds = slices.DeleteFunc(s.Holds, func(other *hold) bool { return other == h })
	s.CutOff = s.CutOff && slices.ContainsFunc(s.Holds, func(other *hold) bool { return !same(other.Value, s.rest()) })
}

// releaseAll ends all holds but an operator's lock.
func (s *step) releaseAll() {
	for _, h := range s.allHolds() {
		if !h.isOperatorLock() {
			s.endHold(h.Holder, "released")
		}
	}
}

// expire ends holds ahead of their timers, which may be queued behind other inputs.
func (s *step) expire(until time.Time) {
	for _, h := range s.allHolds() {
		if !h.Until.After(until) || !s.declared {
			s.endHold(h.Holder, "")
		}
	}
}

func (s *step) cutOff() {
	for _, h := range slices.Clone(s.Holds) {
		if same(h.Value, s.rest()) && !h.Lock { // its deadline must not prolong the cut-off
			s.endHold(h.Holder, "")
		}
	}
	s.CutOff = true
	s.tell(cutOff, s.rest(), "", "")
}

func (s *step) setByHand(value Value) {
	d := s.group.ByHand
	s.ByHand = &hold{Holder: person, Value: value, Until: moment{s.now.Add(d)}, Seconds: d.Seconds()}
	s.Previous = nil
	s.setEndTimers(s.ByHand, d)
	s.tell(byHand, value, "", "")
}

func (s *step) tookEffect(value Value) {
	for _, h := range s.Holds {
		h.Accounted = h.Accounted || same(h.Value, value)
	}
}

// decide returns the wanted value, or nil if the device must get no command.
func (s *step) decide() Value {
	if s.ByHand != nil {
		return nil
	}
	if s.CutOff || len(s.Holds) == 0 {
		return s.rest()
	}

	if s.rest() == nil {
		s.Previous = s.Reported
	}
	if s.rest() == nil {
		return nil
	}
	return s.ranked()[len(s.Holds)-1].Value
}

// lastOfWanted returns the hold with which the wanted value ends, or nil at rest.
func (s *step) lastOfWanted() (last *hold) {
	if same(s.Wanted, s.rest()) {
		return nil
	}

	for _, h := range slices.Backward(s.ranked()) {
		if last == nil || h.Until.After(last.Until.Time) {
			if !same(h.Value, s.Wanted) {
				break
			}
			last = h
		}
	}
	return last
}

func (s *step) timeLeft(h *hold) time.Duration {
	if h == nil {
		return forever
	}
	return min(h.duration(), h.Until.Sub(s.now))
}

// ranked returns the holds with the deciding one last. The sort is stable, so among equals that is the newest.
func (s *step) ranked() []*hold { return slices.SortedStableFunc(slices.Values(s.Holds), byRank) }

func byRank(a, b *hold) int { return a.rank() - b.rank() }

// allHolds returns a copy, so that a loop can end holds.
func (s *step) allHolds() []*hold {
	if s.ByHand == nil {
		return slices.Clone(s.Holds)
	}
	return append(slices.Clone(s.Holds), s.ByHand)
}

func (s *step) findHold(holder string) *hold {
	for _, h := range s.allHolds() {
		if h.Holder == holder {
			return h
		}
	}
	return nil
}

func (s *step) miss(h *hold, reason string) {
	if !h.Accounted {
		h.Accounted = true
		s.tell(holdMissed, h.Value, reason, "")
	}
}

// setEndTimers sets one timer that follows the wall clock, and one that keeps its length when that clock is set.
func (s *step) setEndTimers(h *hold, left time.Duration) {
	s.setTimer(agent.Command{Type: "end", ID: "end at " + h.Holder, Data: jsonOf(h.Holder), At: h.Until.Time})
	s.setTimer(agent.Command{Type: "end", ID: "end in " + h.Holder, Data: jsonOf(h.Holder), In: milliseconds(left)})
}
