package sqlite

import (
	"context"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// clockStatus asks the kernel whether a time service has synchronized the wall clock.
func clockStatus() ClockStatus {
	if !mayQueryClock() {
		return ClockUnknown
	}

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

// clockProbeName is the name under which this program only queries the clock and exits.
const clockProbeName = "postrider-clock-probe"

// mayQueryClock reports whether the process survives the query. By default, the system call filter of a systemd unit kills
// the caller, and the usual filter does not allow adjtimex. A process cannot read its filter, so a child tries first.
var mayQueryClock = sync.OnceValue(func() bool {
	if os.Getenv("INVOCATION_ID") == "" {
		return true
	}
	if mode, _ := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0); mode != unix.SECCOMP_MODE_FILTER {
		return true
	}

	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	probe := exec.CommandContext(ctx, "/proc/self/exe")
	probe.Args = []string{clockProbeName}
	return probe.Run() == nil
})

func init() {
	if len(os.Args) == 1 && os.Args[0] == clockProbeName {
		_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // no core dump
		_, _ = unix.Adjtimex(&unix.Timex{})
		os.Exit(0) //nolint:forbidigo // the program itself must not start
	}
}
