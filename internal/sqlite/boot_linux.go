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
