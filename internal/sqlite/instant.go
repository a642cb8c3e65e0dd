package sqlite

import (
	"os"
	"time"
)

// ReceptionSuffix ends the name of the side file that says when the node last received from its brokers.
const ReceptionSuffix = ".reception"

// OpenReception opens or creates that file, for the database's owner.
func (s *Store) OpenReception() (*os.File, error) {
	return ownerOf(s.Path()).open(s.Path()+ReceptionSuffix, 0o600)
}

// Instant is a reading of the clocks that can be kept outside the database. The zero value is an unknown time.
type Instant struct {
	Boot   string `json:"boot"`
	UpUS   int64  `json:"up_us"`
	WallUS int64  `json:"wall_us"`
}

// Instant reads the clocks.
func (s *Store) Instant() Instant {
	wall, up := s.clock.read()
	return Instant{Boot: s.clock.Boot, UpUS: up, WallUS: wall}
}

// Since returns the time since i, including any suspension. Across a reboot, that is known only with a reliable clock.
func (s *Store) Since(i Instant) (d time.Duration, known bool) {
	now := s.Instant()
	if i.Boot == now.Boot {
		return time.Duration(now.UpUS-i.UpUS) * time.Microsecond, now.UpUS >= i.UpUS
	}

	then := time.UnixMicro(i.WallUS)
	d = time.UnixMicro(now.WallUS).Sub(then)
	return d, d > 0 && PlausibleClock(then) && !s.Downtime().Provisional()
}
