package doctor

import (
	"cmp"
	"fmt"
	"math"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
	"postrider/node"
)

// assume replaces the node's disk budget with the one that doctor was given, if that differs.
func (g *growthCheck) assume(r *node.Retention) {
	b := &g.set
	bytes := cmp.Or(max(0, r.MaxDisk), int64(g.DiskBytes*r.MaxDiskPercent/100))
	if bytes == 0 || bytes == b.MaxDisk || b.Used == 0 { // a fold has no budget
		return
	}

	bytes = max(bytes, node.MinDisk)
	limit := math.Min(float64(bytes), float64(b.Used)+g.FreeBytes-2*g.reserve) - float64(min(bytes/4, sqlite.MaxWALLimit))
	b.MaxDisk, b.Capacity, b.OverBudget = bytes, setup.CapacityOf(max(0, int64(limit))), ""
}

// historyDays returns how many days of history fit into the disk budget. ok is false if there is no estimate.
func (g growthCheck) historyDays() (days float64, ok bool) {
	b := &g.set
	days = b.History.Hours() / 24
	switch {
	case b.Used < b.Capacity/4*3 && g.Day.Period >= minGrowthHistory && g.Day.PerDay > 0:
		return days + float64(b.Capacity-b.Used)/g.Day.PerDay, true
	case b.Used >= b.Capacity/4*3, b.Used >= 1<<20 && !b.Steps: // a smaller size is mostly that of the empty tables
		return days * float64(b.Capacity) / float64(b.Used), true
	}
	return 0, false
}

func (g growthCheck) budgetFinding() Finding {
	b := &g.set
	f := Finding{"growth", StateOK, "", ""}
	budget := "the " + units.RoughSize(float64(b.MaxDisk)) + " of --max-disk"
	if b.Capacity < b.MaxDisk/2 {
		budget = "the free disk space, which is less than " + budget
	}

	switch days, ok := g.historyDays(); {
	case b.OverBudget != "":
		f.State, f.Detail = StateWarn, b.OverBudget
		f.Hint = "ship the unsent records, resolve the pending inputs and dead letters, " +
			"shorten --dedup-window, set --keep-idle, or provide more space"
	case ok && days == 0:
		f.State, f.Detail = StateWarn, "data that must stay leaves no room for history in "+budget
		f.Hint = "raise --max-disk"
	case ok && days < 1:
		f.Detail = fmt.Sprintf("%.1f days of history (%s) fit into %s", days, units.RoughDuration(days*86400), budget)
	case ok:
		f.Detail = fmt.Sprintf("%s of history fit into %s", formatDaysLeft(days), budget)
	case g.Day.Period < minGrowthHistory:
		f.State, f.Detail = StateSkip, "too little history to tell how many days fit into "+budget+
			": an estimate needs "+units.RoughDuration(minGrowthHistory.Seconds())
	default:
		f.Detail = "the size is level, so all history fits into " + budget
	}

	if b.DeletedDeadLetters > 0 {
		f.Detail += fmt.Sprintf("; repeated dead letters deleted so far: %d", b.DeletedDeadLetters)
	}
	return f
}

// restoreFindings warns if a restore may not fit next to the database, now or at its budget. A restore copies the data,
// and needs about as much again if that is mostly small runs or pending records, or if a salvage is on the same disk.
func (g growthCheck) restoreFindings() []Finding {
	data, free, when := float64(g.set.Used), g.diskFree, ""
	if growth := float64(g.set.MaxDisk - g.set.Used); growth > 0 && free >= 2*data {
		data, free = max(data, float64(g.set.Capacity)), min(free, max(2*g.reserve, g.FreeBytes-growth))
		when = " once the database has grown to --max-disk"
	}
	if free >= 2*data {
		return nil
	}

	detail := fmt.Sprintf("a restore may not fit%s: it needs %s to about %s, with %s free", when,
		units.RoughSize(data), units.RoughSize(2*data), units.RoughSize(free))
	return []Finding{{"restore", StateWarn, detail,
		"set a lower --max-disk, free up disk space, or have another disk ready for a restore"}}
}
