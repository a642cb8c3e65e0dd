package device

import (
	"cmp"
	"slices"
	"time"

	"postrider/agent"
)

// pauseLength is the duration of the lock of a pause. Its timers keep retention from deleting the run as idle.
const pauseLength = 100 * year

// Control is the data of the cancellation of a device's run. That input overtakes all others, so the node uses it for
// everything that must precede the next command. The zero value is an operator's plain cancellation. It ends all holds but
// the locks, and a change by hand. No Control ends the run.
type Control struct {
	Reason string `json:"reason"`

	// KeepHolds is set if the Control is no cancellation.
	KeepHolds bool `json:"keep_holds,omitzero"`

	// Pause takes or ends the lock of an operator's pause. A device without rest cannot have that lock.
	Pause *bool `json:"pause,omitzero"`

	// Restored says that the state is from a backup.
	Restored bool `json:"restored,omitzero"`

	// Locks is not nil if the run's state or timers are out of date, as after a rewind. They replace the state's locks.
	// Other holds among them end like those of the state, which answers their followers.
	Locks []*Hold `json:"locks,omitzero"`
}

// ParseControl reads the data of a cancellation. Other data gives the zero value.
func ParseControl(data []byte) (c Control) {
	if decodeJSON(data, &c) != nil {
		return Control{}
	}
	return c
}

// Encode returns the data of the cancellation.
func (c Control) Encode() []byte { return jsonOf(c) }

// After returns the Control that also does what a pending one would have done, because a run has only one cancellation.
func (c Control) After(pending Control) Control {
	c.KeepHolds = c.KeepHolds && pending.KeepHolds
	c.Pause = cmp.Or(c.Pause, pending.Pause)
	c.Restored = c.Restored || pending.Restored
	if c.Locks == nil {
		c.Locks = pending.Locks
	}
	return c
}

func (s *step) takeControl(in *agent.Input) error {
	if !s.request.Cancelled {
		return refusal("only an operator can cancel a device's run", "use postrider runs cancel")
	}

	c := ParseControl(in.Data)
	if c.Locks != nil {
		s.replaceLocks(c.Locks)
	}
	if c.Restored {
		s.endRestoredHolds()
	}
	if !c.KeepHolds {
		s.cancelHolds()
	}
	if c.Pause != nil {
		s.setPause(*c.Pause)
	}
	return nil
}

// cancelHolds ends all holds but the locks.
func (s *step) cancelHolds() {
	for _, h := range s.allHolds() {
		if !h.Lock {
			s.endHold(h.Holder, reasonCancelled)
		}
	}
}

// endRestoredHolds ends the holds that the lost history may have ended. Those of a cut-off stay, because they never apply,
// and keep renewals out.
func (s *step) endRestoredHolds() {
	s.expire(s.now)
	if s.CutOff {
		return
	}

	for _, h := range slices.Clone(s.Holds) {
		if !h.Lock {
			h.Accounted = false // also one that has taken effect misses the rest of its time
			s.endHold(h.Holder, reasonRestored)
		}
	}
}

// replaceLocks also sets all timers again, and repeats the command.
func (s *step) replaceLocks(locks []*Hold) {
	for _, h := range s.Locks() {
		s.cancelEndTimers(h.Holder)
	}
	s.Holds = slices.DeleteFunc(s.Holds, func(h *Hold) bool { return h.Lock })
	for _, h := range s.Holds {
		h.Followers = nil // locks has those that still wait
	}

	for _, h := range locks {
		s.endHold(h.Holder, reasonCancelled)
		s.forgetEnding(h.Holder)
		s.Holds = append(s.Holds, h)
		s.setEndTimers(h, s.timeLeft(h))
	}

	s.Awaiting = false
	s.restart()
}

func (s *step) setPause(paused bool) {
	if !paused {
		s.endHold(pause, reasonReleased)
		return
	}
	if s.group.Rest == nil {
		s.cancelHolds()
		return
	}

	lock := &Hold{Holder: pause, Value: s.group.Rest, Lock: true, Seconds: pauseLength.Seconds()}
	lock.Until = moment{s.now.Add(pauseLength).Truncate(time.Second)}
	lock.Accounted = true // a silent device is reported as unconfirmed, and that is enough
	s.addHold(lock, pauseLength)
}
