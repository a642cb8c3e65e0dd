package cli

import (
	"fmt"
	"strings"
	"time"

	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// checkLocks reports whether each kind of process is running on the database.
func (a *app) checkLocks(processes []string) finding {
	f := finding{"lock", stateOK, "", ""}
	var parts []string
	for _, what := range processes {
		holder, runs, err := sqlite.LockHolder(a.db, "."+what)
		switch {
		case err != nil:
			f.state, f.hint = stateWarn, "run doctor as the node's user"
			parts = append(parts, fmt.Sprintf("cannot determine whether a %s is running: %s", what, err))
		case runs:
			parts = append(parts, fmt.Sprintf("a %s is running: %s", what, holder))
		case holder != "":
			parts = append(parts, fmt.Sprintf("no %s is running; the last one (%s) did not shut down cleanly and will recover at its next start", what, holder))
		default:
			parts = append(parts, fmt.Sprintf("no %s is running", what))
		}
	}
	f.detail = strings.Join(parts, "; ")
	return f
}

// The disk check warns if less than lowDiskBytes is free, and fails if less than fullDiskBytes is free.
const (
	lowDiskBytes  = 64 << 20
	fullDiskBytes = 1 << 20
)

func (a *app) checkDisk() finding {
	d, err := sqlite.DiskOf(a.db)
	if err != nil {
		return finding{"disk", stateFail, err.Error(), "check the --db path; its directory must exist"}
	}
	return diskFinding(d)
}

func diskFinding(d sqlite.Disk) finding {
	f := finding{"disk", stateOK, fmt.Sprintf("%s free in %s", size(d.FreeBytes), d.Dir), ""}
	switch {
	case d.WriteErr != nil:
		f.state, f.detail, f.hint = stateFail, fmt.Sprintf("cannot create a file in %s: %s", d.Dir, d.WriteErr), "run doctor as the node's user, who needs write access to this directory"
	case d.FreeBytes < fullDiskBytes:
		f.state, f.hint = stateFail, "free up disk space; the node cannot commit on a full disk"
	case d.Risk != "":
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s, on %s: %s", f.detail, d.FileSystem, d.Risk), "move the database to a local disk with a file system such as ext4"
	case d.FreeBytes < lowDiskBytes:
		f.state, f.hint = stateWarn, "free up disk space, or reduce the node's retention with --keep-shipped and --keep-steps"
	}
	return f
}

// checkClock compares now with lastUS, the time of the last transaction in Unix microseconds, or 0 if unknown.
func checkClock(now time.Time, lastUS int64) finding {
	f := finding{"clock", stateOK, ops.Timestamp(now.UnixMicro()), ""}
	const set = "set the clock, for example with NTP; certificates, epochs and timers with an absolute time depend on it"
	last := time.UnixMicro(lastUS)
	known := sqlite.PlausibleClock(last)
	switch elapsed := now.Sub(last); {
	case !sqlite.PlausibleClock(now):
		f.state, f.detail, f.hint = stateFail, f.detail+" is earlier than this program was written", set
	case known && elapsed < -24*time.Hour:
		f.state, f.detail = stateFail, fmt.Sprintf("%s is %.0f days before the last transaction (%s)", f.detail, -elapsed.Hours()/24, ops.Timestamp(lastUS))
		f.hint = "set the clock if this time is wrong; otherwise start or restart the node, and new events get the correct time"
	case known && elapsed < -time.Minute:
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s is %s before the last transaction (%s)", f.detail, -elapsed.Round(time.Second), ops.Timestamp(lastUS)), set
	case known && elapsed > 365*24*time.Hour:
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s is %.0f days after the last transaction", f.detail, elapsed.Hours()/24), "set the clock if this time is wrong"
	}
	return f
}

// checkEpoch adds a warning to the clock's finding if the epoch was chosen while the clock was ahead. A restore takes its epoch
// from the clock, so on another machine it could choose one that folds ignore.
func checkEpoch(clock finding, now time.Time, epoch int64) finding {
	if clock.state == stateOK && epoch > now.Add(time.Hour).Unix() {
		clock.state, clock.hint = stateWarn, "take a new backup, and give --broker URL to every restore"
		clock.detail += fmt.Sprintf("; epoch %d was chosen while the clock was ahead (%s)", epoch, ops.Timestamp(epoch*1e6))
	}
	return clock
}
