package node

import (
	"regexp"
	"slices"
	"time"

	"postrider/internal/record/control"
)

const (
	// A node reports up to reportBurst changes without delay, and on average one per reportInterval.
	reportBurst    = 24
	reportInterval = 10 * time.Minute
	// refreshInterval is the time after which a reason is reported again if only its numbers have changed.
	refreshInterval = time.Hour
)

// numbers also matches durations such as 1m5s.
var numbers = regexp.MustCompile(`\d[\d.hms]*`)

// problemFilter decides which changes of a node's problems are worth a message on a metered link. It does no I/O.
type problemFilter struct {
	// dueAt says, by check, when its current problem has lasted long enough. It is nil before the first update.
	dueAt      map[string]time.Time
	reported   []control.Problem
	reportedAt time.Time
	refilledAt time.Time // when the whole burst is available again
}

// update takes the current problems, and returns those to report.
func (f *problemFilter) update(now time.Time, current []control.Problem) []control.Problem {
	current = control.NormalizeProblems(f.lasting(now, current))

	switch {
	case slices.Equal(current, f.reported):
		return f.reported
	case worstSeverity(current) > worstSeverity(f.reported):
		// A flapping warning must not delay a failure. The rate is still bounded, because the recovery waits.
	case f.refilledAt.Sub(now) > (reportBurst-1)*reportInterval,
		slices.EqualFunc(current, f.reported, sameButForNumbers) && now.Sub(f.reportedAt) < refreshInterval:
		return f.reported
	}

	f.reported, f.reportedAt = current, now
	f.refilledAt = now.Add(max(f.refilledAt.Sub(now), 0) + reportInterval)
	return current
}

// lasting returns the problems that are not transient.
func (f *problemFilter) lasting(now time.Time, current []control.Problem) (lasting []control.Problem) {
	dueAt := map[string]time.Time{}
	for _, p := range current {
		due, known := f.dueAt[p.Check]
		// A node that restarts on a full disk must not appear to have recovered.
		if atStart := f.dueAt == nil && decidesIntake(p.Check); !known && !atStart {
			due = now.Add(settleTime(p.Check))
		}

		if dueAt[p.Check] = due; !now.Before(due) {
			lasting = append(lasting, p)
		}
	}

	f.dueAt = dueAt
	return lasting
}

// settleTime returns how long a check's problem must last. Some checks do not pass while a healthy node starts, catches up
// or waits for the backoff of a connection.
func settleTime(check string) time.Duration {
	switch check {
	case "executor", "lag", "relay", "inbound", "device", "device_status":
		return 35 * time.Second
	}
	return sampleInterval / 2 // until the next sample
}

// worstSeverity takes normalized problems.
func worstSeverity(problems []control.Problem) int {
	if len(problems) == 0 {
		return 0
	}
	return control.Severity(problems[0].Status)
}

func sameButForNumbers(a, b control.Problem) bool {
	a.Reason, b.Reason = numbers.ReplaceAllString(a.Reason, ""), numbers.ReplaceAllString(b.Reason, "")
	return a == b
}
