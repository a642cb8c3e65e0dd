package retry

import (
	"fmt"
	"sync/atomic"
	"time"
)

// StallTimeout is how long a loop may go without a heartbeat. It is twice the longest default delay between reconnects.
const StallTimeout = time.Minute

// Heartbeat shows that a loop still runs, whether or not its attempts succeed. It is safe for concurrent use, and does not
// allocate, because the relay beats for every record.
type Heartbeat struct{ last atomic.Int64 } // nanoseconds since processStart, notStarted or suspended

const notStarted, suspended = 0, -1

var processStart = time.Now()

// Beat records that the loop has run.
func (h *Heartbeat) Beat() { h.last.Store(int64(time.Since(processStart))) }

// Suspend stops the clock until the next beat, for a wait that has its own timeout.
func (h *Heartbeat) Suspend() { h.last.Store(suspended) }

// Last returns a value that changes with each beat.
func (h *Heartbeat) Last() int64 { return h.last.Load() }

// Check returns an error that names the loop if it has not started, or has not run for StallTimeout.
func (h *Heartbeat) Check(loop string) error {
	switch at := h.last.Load(); at {
	case notStarted:
		return fmt.Errorf("%s has not started yet", loop)
	case suspended:
	default:
		if age := time.Since(processStart) - time.Duration(at); age > StallTimeout {
			return fmt.Errorf("%s has been stalled for %s", loop, age.Round(time.Second))
		}
	}
	return nil
}
