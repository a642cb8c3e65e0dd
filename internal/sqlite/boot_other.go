//go:build !linux

package sqlite

import (
	"time"

	"golang.org/x/sys/unix"
)

// bootID returns the ID of the machine's current boot on macOS, or "" if it is unavailable.
func bootID() string {
	id, err := unix.Sysctl("kern.bootsessionuuid")
	if err != nil {
		return ""
	}
	return id
}

// uptime returns the time since boot. On macOS it includes time spent suspended.
func uptime() time.Duration { return gettime(unix.CLOCK_MONOTONIC) }

func clockStatus() ClockStatus { return ClockUnknown }
