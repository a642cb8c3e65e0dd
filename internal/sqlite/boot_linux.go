package sqlite

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// bootID returns the ID of the machine's current boot, or "" if it is unavailable.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

// uptime returns the time since boot, including time spent suspended.
func uptime() time.Duration { return gettime(unix.CLOCK_BOOTTIME) }

// clockStatus asks the kernel whether a time service has synchronized the wall clock.
func clockStatus() ClockStatus {
	var t unix.Timex // without modes, the call changes nothing and needs no capability
	switch _, err := unix.Adjtimex(&t); {
	case err != nil:
		return ClockUnknown
	case t.Status&unix.STA_UNSYNC != 0 && t.Maxerror >= maxClockErrorUS:
		return ClockUnsynchronized
	}
	return ClockSynchronized
}

// maxClockErrorUS is the error bound that the kernel reports for a clock that no time service maintains. The flag STA_UNSYNC
// alone is no proof: a service may leave it set, so that the kernel does not write to the real-time clock.
const maxClockErrorUS = 16_000_000
