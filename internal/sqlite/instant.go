package sqlite

import (
	"os"
	"time"
)

// ReceptionSuffix ends the name of the side file that says when the node last received from its brokers.
const ReceptionSuffix = ".reception"

// OpenReception opens or creates that file, for the database's owner.
func (s *Store) OpenReception() (*os.File, error) {
	return ownerOf(s.Path()).open(s.Path() + ReceptionSuffix)
}

// Instant is a reading of the clocks that can be kept outside the database. The zero value is an unknown time.
type Instant struct {
	Boot     string `json:"boot"`
	UpUS     int64  `json:"up_us"`
	SteadyUS int64  `json:"steady_us"`
	WallUS   int64  `json:"wall_us"`
}

// Instant reads the clocks.
func (s *Store) Instant() Instant {
	now := s.clock.now()
	return Instant{Boot: s.clock.Boot, UpUS: now.up, SteadyUS: now.steady, WallUS: now.wall()}
}

// Since returns the time since i, including any suspension. Across a reboot, that is known only with a reliable clock.
func (s *Store) Since(i Instant) (elapsed time.Duration, known bool) {
	now := s.Instant()
	if i.Boot == now.Boot { // a restore may have set steady time back
		return time.Duration(max(now.SteadyUS-i.SteadyUS, now.UpUS-i.UpUS)) * time.Microsecond, true
	}

	then := time.UnixMicro(i.WallUS)
	elapsed = time.UnixMicro(now.WallUS).Sub(then)
	return elapsed, elapsed > 0 && PlausibleClock(then) && !s.Downtime().Provisional()
}
