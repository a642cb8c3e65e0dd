package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/units"
)

// maxLag is how long an input may be due before its agent counts as falling behind.
const maxLag = time.Minute

// Behind returns the agents that are falling behind, the one with the oldest input first.
func Behind(ctx context.Context, store *sqlite.Store) ([]query.Lag, error) {
	all, err := query.ReadLag(ctx, store)
	behind := slices.DeleteFunc(all, func(l query.Lag) bool { return l.Age <= maxLag })
	slices.SortStableFunc(behind, func(a, b query.Lag) int { return cmp.Compare(b.Age, a.Age) })
	return behind, err
}

// DescribeLag words the result of Behind. It returns "" if no agent is behind.
func DescribeLag(behind []query.Lag) string {
	lines := make([]string, len(behind))
	for i, l := range behind {
		problem := "is falling behind"
		if !l.Hosted {
			problem = "is not hosted"
		}
		lines[i] = fmt.Sprintf("agent %s %s: an input of run %s/%s has been due for %s",
			l.Agent, problem, l.Tenant, l.Run, roundedAge(l.Age))
	}
	return strings.Join(lines, "; ")
}

// DescribeQueue words the size and age of a run's queue, from the fields of query.RunInfo.
func DescribeQueue(pending, oldestDueUS int64) string {
	size := fmt.Sprintf("%d pending inputs", pending)
	if pending == 1 {
		size = "1 pending input"
	}
	if oldestDueUS == 0 {
		return size
	}
	return size + ", the oldest due for " + Age(oldestDueUS)
}

// Age formats the time since Unix microseconds. It returns "" for 0.
func Age(us int64) string {
	if us == 0 {
		return ""
	}
	return roundedAge(time.Since(time.UnixMicro(us)))
}

func roundedAge(d time.Duration) string {
	if d >= time.Hour {
		return units.FormatDuration(d.Truncate(time.Minute))
	}
	return units.FormatDuration(max(d, 0).Truncate(time.Second))
}

// PausedQueue describes the queue of an input's run. It returns "" unless that run is paused.
func PausedQueue(in *query.InputInfo) string {
	if in.RunStatus != "paused" {
		return ""
	}
	return DescribeQueue(in.RunPending, in.RunOldestDueUS)
}

// AddQueue reads the queue of a paused run, which query.Tail leaves out because its callers poll.
func AddQueue(ctx context.Context, store *sqlite.Store, t *query.Tailed) (err error) {
	if t.Status == "paused" {
		t.Pending, t.OldestDueUS, err = query.ReadQueue(ctx, store, t.Tenant, t.Run)
	}
	return err
}

// queuePairs returns the JSON fields for the size and age of a run's queue.
func queuePairs(pending, oldestDueUS int64) []any {
	return []any{"pending", pending, "oldest_due_at", timestampOrNull(oldestDueUS)}
}
