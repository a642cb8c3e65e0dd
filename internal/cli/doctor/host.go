package doctor

import (
	"fmt"
	"strings"
	"time"

	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/units"
)

// checkLocks reports whether each kind of process is running on the database.
func (ch *checker) checkLocks(processes []string) Finding {
	f := Finding{"lock", StateOK, "", ""}
	var parts []string
	for _, what := range processes {
		holder, runs, err := sqlite.LockHolder(ch.db, "."+what)
		switch {
		case err != nil:
			f.State, f.Hint = StateWarn, "run doctor as the node's user"
			parts = append(parts, fmt.Sprintf("cannot determine whether a %s is running: %s", what, err))
		case runs:
			parts = append(parts, fmt.Sprintf("a %s is running: %s", what, holder))
		case holder != "":
			parts = append(parts, fmt.Sprintf("no %s is running; "+
				"the last one (%s) did not shut down cleanly and will recover at its next start", what, holder))
		default:
			parts = append(parts, fmt.Sprintf("no %s is running", what))
		}
	}

	f.Detail = strings.Join(parts, "; ")
	return f
}

// The disk check warns if less than lowDiskBytes is free, and fails if less than fullDiskBytes is free.
const (
	lowDiskBytes  = 64 << 20
	fullDiskBytes = 1 << 20
)

func (ch *checker) checkDisk() Finding {
	d, err := sqlite.DiskOf(ch.db)
	if err != nil {
		return Finding{"disk", StateFail, err.Error(), "check the --db path; its directory must exist"}
	}
	return diskFinding(d)
}

func diskFinding(d sqlite.Disk) Finding {
	f := Finding{"disk", StateOK, fmt.Sprintf("%s free in %s", units.RoughSize(d.FreeBytes), d.Dir), ""}
	switch {
	case d.WriteErr != nil:
		f.State, f.Detail, f.Hint = StateFail, fmt.Sprintf("cannot create a file in %s: %s", d.Dir, d.WriteErr),
			"run doctor as the node's user, who needs write access to this directory"
	case d.FreeBytes < fullDiskBytes:
		f.State, f.Hint = StateFail, "free up disk space; the node cannot commit on a full disk"
	case d.Risk != "":
		f.State, f.Detail, f.Hint = StateWarn, fmt.Sprintf("%s, on %s: %s", f.Detail, d.FileSystem, d.Risk),
			"move the database to a local disk with a file system such as ext4"
	case d.FreeBytes < lowDiskBytes:
		f.State, f.Hint = StateWarn,
			"free up disk space, or limit the node's history with --max-disk"
	}
	return f
}

// checkClock compares now with lastUS, the time of the last transaction in Unix microseconds, or 0 if unknown.
func checkClock(now time.Time, lastUS int64) Finding {
	f := Finding{"clock", StateOK, ops.Timestamp(now.UnixMicro()), ""}
	const set = "set the clock, for example with NTP; " +
		"certificates, epochs and timers with an absolute time depend on it"

	last := time.UnixMicro(lastUS)
	known := sqlite.PlausibleClock(last)
	switch elapsed := now.Sub(last); {
	case !sqlite.PlausibleClock(now):
		f.State, f.Detail, f.Hint = StateFail, f.Detail+" is earlier than this program was written", set
	case known && elapsed < -24*time.Hour:
		f.State, f.Detail = StateFail,
			fmt.Sprintf("%s is %.0f days before the last transaction (%s)", f.Detail, -elapsed.Hours()/24,
				ops.Timestamp(lastUS))
		f.Hint = "set the clock if this time is wrong; " +
			"otherwise start or restart the node, and new events get the correct time"
	case known && elapsed < -time.Minute:
		f.State, f.Detail, f.Hint = StateWarn,
			fmt.Sprintf("%s is %s before the last transaction (%s)", f.Detail, -elapsed.Round(time.Second),
				ops.Timestamp(lastUS)), set
	case known && elapsed > 365*24*time.Hour:
		f.State, f.Detail, f.Hint = StateWarn,
			fmt.Sprintf("%s is %.0f days after the last transaction", f.Detail, elapsed.Hours()/24),
			"set the clock if this time is wrong"
	}
	return f
}

// checkEpoch adds a warning to the clock's finding if the epoch was chosen while the clock was ahead. A restore takes
// its epoch from the clock, so on another machine it could choose one that folds ignore.
func checkEpoch(clock Finding, now time.Time, epoch int64) Finding {
	if clock.State == StateOK && epoch > now.Add(time.Hour).Unix() {
		clock.State, clock.Hint = StateWarn, "take a new backup, and give --broker URL to every restore"
		clock.Detail += fmt.Sprintf("; epoch %d was chosen while the clock was ahead (%s)", epoch,
			ops.Timestamp(epoch*1e6))
	}
	return clock
}
