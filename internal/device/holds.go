package device

import (
	"cmp"
	"slices"
	"time"

	"postrider/agent"
)

// maxHolds is low enough that one step can end and report all holds.
const maxHolds = 256

// Why a hold has ended, or has not taken effect. Notices and followers get these words.
const (
	reasonExpired      = "expired"
	reasonReleased     = "released"
	reasonCancelled    = "cancelled"
	reasonRestored     = "restored"
	reasonLate         = "late"
	reasonLocked       = "locked"
	reasonUnconfirmed  = "unconfirmed"
	reasonUnknownValue = "unknown_value"
	reasonOverridden   = "overridden"
	reasonByHand       = "by_hand"
	reasonCutOff       = "cut_off"
)

// The values of agent.Origin.Void.
const (
	VoidCancelled = reasonCancelled // the hold was queued when an operator ended the holds
	VoidRestored  = reasonRestored  // the history that a restore has lost may have had the hold too
)

// requestHold adds a hold, unless something speaks against it.
func (s *step) requestHold(h *Hold, void string) {
	s.forgetEnding(h.Holder)
	old, atRest := s.findHold(h.Holder), same(h.Value, s.rest())
	isLocked := old != nil && old.Lock
	isRenewal := old != nil && same(old.Value, h.Value)
	outlastsCutOff := h.Lock && atRest

	switch {
	case isLocked && !h.Lock:
		s.discard(h, reasonLocked)
	case s.CutOff && !outlastsCutOff:
		replacesHold := old != nil && !old.Lock
		h.Accounted = replacesHold || atRest // the notice of the cut-off has said it all
		s.discard(h, reasonCutOff)
	case void == "" || h.Lock:
		s.addHold(h, min(h.Until.Sub(s.now), h.duration()-s.request.Late))
	case isRenewal && !h.Until.Before(old.Until.Time):
		s.miss(h, void)
	default: // it would have ended or shortened the holder's hold, and still does
		s.endHold(h.Holder, reasonReleased)
		s.discard(h, void)
	}
}

// addHold replaces the hold of the same holder.
func (s *step) addHold(h *Hold, left time.Duration) {
	if old := s.findHold(h.Holder); old != nil && same(old.Value, h.Value) { // a renewal
		h.Accounted = old.Accounted
		h.Missed = old.Missed
		h.Followers = old.Followers
		old.Accounted = true
		old.Followers = nil
	}
	s.endHold(h.Holder, reasonReleased)

	if left <= 0 {
		s.discard(h, reasonLate)
		return
	}
	if !s.makeRoom(h) {
		s.discard(h, reasonOverridden)
		return
	}

	s.Holds = append(s.Holds, h)
	s.setEndTimers(h, left)
	if h.isOperatorLock() {
		s.endHold(person, "")
	}
	if s.rest() == nil && s.Reported == nil {
		s.miss(h, reasonUnknownValue)
		h.Missed = true
	}
}

// makeRoom displaces the hold that would end first, but never a lock. Operators are few, so their locks always fit.
func (s *step) makeRoom(h *Hold) bool {
	if len(s.Holds) < maxHolds {
		return true
	}

	weakest := slices.MinFunc(s.Holds, func(a, b *Hold) int { return cmp.Or(byRank(a, b), a.Until.Compare(b.Until.Time)) })
	if weakest.Lock {
		return h.isOperatorLock()
	}
	s.endHold(weakest.Holder, reasonOverridden)
	return true
}

// discard ends a hold that has not entered the state.
func (s *step) discard(h *Hold, reason string) {
	s.miss(h, reason)
	s.announceEnd(h, reason)
}

// endHold ends a holder's hold, if it has one. Without a reason, the hold has reached its deadline.
func (s *step) endHold(holder, reason string) {
	h := s.findHold(holder)
	if h == nil {
		return
	}

	s.cancelEndTimers(holder)
	if h == s.ByHand {
		s.ByHand = nil
		return
	}

	obstacle := s.obstacleOf(h, reason)
	switch {
	case reason != "":
		s.announceEnd(h, reason)
	case h.Accounted && !h.Missed:
		s.announceEnd(h, reasonExpired)
	default:
		s.announceEnd(h, obstacle)
	}
	s.miss(h, obstacle)

	s.Holds = slices.DeleteFunc(s.Holds, func(other *Hold) bool { return other == h })
	s.CutOff = s.CutOff && slices.ContainsFunc(s.Holds, func(other *Hold) bool { return !same(other.Value, s.rest()) })
}

// obstacleOf says why a hold that ends for a reason would not have taken effect.
func (s *step) obstacleOf(h *Hold, reason string) string {
	switch {
	case reason == reasonRestored:
		return reason
	case s.ByHand != nil:
		return reasonByHand
	case s.CutOff:
		return reasonCutOff
	case reason != "":
		return reason
	case s.rest() == nil:
		return reasonUnknownValue
	case same(h.Value, s.Wanted):
		return reasonUnconfirmed
	}
	return reasonOverridden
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
	for _, h := range s.Holds {
		if !same(h.Value, s.rest()) {
			s.announceEnd(h, reasonCutOff)
		}
	}

	s.CutOff = true
	s.tell(cutOff, s.rest(), "", "")
}

func (s *step) setByHand(value Value) {
	d := s.group.ByHand
	s.ByHand = &Hold{Holder: person, Value: value, Until: moment{s.now.Add(d)}, Seconds: d.Seconds()}
	s.Previous = nil
	s.setEndTimers(s.ByHand, d)
	s.tell(byHand, value, "", "")
}

func (s *step) tookEffect(value Value) {
	for _, h := range s.Holds {
		if same(h.Value, value) {
			h.Accounted = true
			h.Missed = false
		}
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

	deciding := s.Ranked()[len(s.Holds)-1]
	if deciding.Lock && s.group.Rest != nil { // an edit may have changed the rest
		return s.group.Rest
	}
	return deciding.Value
}

// lastOfWanted returns the hold with which the wanted value ends, or nil at rest.
func (s *step) lastOfWanted() (last *Hold) {
	if same(s.Wanted, s.rest()) {
		return nil
	}

	for _, h := range slices.Backward(s.Ranked()) {
		if last == nil || h.Until.After(last.Until.Time) {
			if !same(h.Value, s.Wanted) {
				break
			}
			last = h
		}
	}
	return last
}

func (s *step) timeLeft(h *Hold) time.Duration {
	if h == nil {
		return forever
	}
	return min(h.duration(), h.Until.Sub(s.now))
}

// Ranked returns the holds with the deciding one last. The sort is stable, so among equals that is the newest.
func (s *State) Ranked() []*Hold { return slices.SortedStableFunc(slices.Values(s.Holds), byRank) }

func byRank(a, b *Hold) int { return a.rank() - b.rank() }

// allHolds returns a copy, so that a loop can end holds.
func (s *step) allHolds() []*Hold {
	if s.ByHand == nil {
		return slices.Clone(s.Holds)
	}
	return append(slices.Clone(s.Holds), s.ByHand)
}

func (s *step) findHold(holder string) *Hold {
	for _, h := range s.allHolds() {
		if h.Holder == holder {
			return h
		}
	}
	return nil
}

func (s *step) miss(h *Hold, reason string) {
	if h.Accounted {
		return
	}
	if reason == reasonCancelled { // only followers tell these two apart
		reason = reasonReleased
	}

	h.Accounted = true
	s.tell(holdMissed, h.Value, reason, "")
}

// setEndTimers sets one timer that follows the wall clock, and one that keeps its length when that clock is set.
func (s *step) setEndTimers(h *Hold, left time.Duration) {
	s.setTimer(agent.Command{Type: "end", ID: "end at " + h.Holder, Data: jsonOf(h.Holder), At: h.Until.Time})
	s.setTimer(agent.Command{Type: "end", ID: "end in " + h.Holder, Data: jsonOf(h.Holder), In: milliseconds(left)})
}

func (s *step) cancelEndTimers(holder string) {
	s.cancelTimer("end at " + holder)
	s.cancelTimer("end in " + holder)
}
