package ops

import (
	"strconv"
	"time"

	"postrider/fold"
)

// FoldRun returns a run as fold ls lists it.
func FoldRun(r *fold.RunInfo) []byte {
	return runObject(r.OriginalName,
		"tenant", r.Tenant, "node", r.Node, "run", r.Run, "status", r.Status, "events", r.Events,
		"last_event_at", orNull(OptionalTime(r.LastEvent)), "missing", r.Missing, "parked", r.Parked, "pruned", r.Pruned)
}

// Seconds formats a duration as a decimal number of seconds. It returns "" for nil.
func Seconds(d *time.Duration) string {
	if d == nil {
		return ""
	}
	return strconv.FormatFloat(d.Seconds(), 'f', 6, 64)
}
