package doctor

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/units"
	"postrider/outbox"
)

const (
	// minGrowthHistory is the least history that gives an estimate.
	minGrowthHistory = 10 * time.Minute

	// warnGrowthHistory is the least history that gives a warning, so that a short burst causes none.
	warnGrowthHistory = time.Hour

	warnDaysLeft = 30

	// stuckBacklogAge is the age of a pending record from which the backlog counts as a cause of growth.
	stuckBacklogAge = time.Hour
)

// growthCheck holds the facts behind the finding "growth".
type growthCheck struct {
	sqlite.Growth
	reserve float64 // free bytes at which a node refuses inputs

	// bounds lists the limits on growth that are not known to be set.
	bounds []bound

	advice   string // format of the hint, with a verb for the list of bounds
	set      query.Bounds
	diskFree float64 // FreeBytes without the free pages

	// unknown replaces the result if its field Check is set.
	unknown Finding
}

// bound is a kind of data that accumulates, and the flags of which any one limits it.
type bound struct {
	data  string
	flags []string
}

func growthUnknown(state, reason string) growthCheck {
	return growthCheck{unknown: Finding{"growth", state, reason, ""}}
}

func checkNodeGrowth(ctx context.Context, store *sqlite.Store) growthCheck {
	growth, err := store.Growth(ctx)
	var set query.Bounds
	if err == nil {
		set, err = query.ReadBounds(ctx, store)
	}
	if err != nil {
		return growthUnknown(StateWarn, err.Error())
	}

	g := growthCheck{
		Growth:  growth,
		reserve: executor.Limits{MinFree: set.MinFree}.Reserve(growth.DiskBytes),
		advice:  "to bound the size, start the node with --max-disk, or with %s",
		set:     set,
	}
	if g.diskFree, _, err = store.Disk(); err != nil {
		return growthUnknown(StateWarn, err.Error())
	}

	add := func(unset bool, data string, flags ...string) {
		if unset {
			g.bounds = append(g.bounds, bound{data, flags})
		}
	}

	add(!set.Steps, "old steps", "--keep-steps", "--keep-for")
	add(!set.Shipped, "shipped records", "--keep-shipped")
	add(!set.Finished, "finished runs", "--keep-finished")
	add(!set.Idle, "idle runs", "--keep-idle")
	if box, err := outbox.New(store, "").Summary(ctx); err == nil { // the outbox check reports an error
		add(!set.Backlog && box.Pending > 0 &&
			store.NowUS()-box.OldestUS > stuckBacklogAge.Microseconds(), "pending records", "--max-backlog")
	}
	return g
}

// checkAppSize names the size of an app's tables if space is short and they are a cause.
func (g growthCheck) checkAppSize(ctx context.Context, store *sqlite.Store) []Finding {
	isOverBudget := g.set.MaxDisk > 0 && (g.set.OverBudget != "" || g.set.Used > g.set.MaxDisk)
	if !isOverBudget && g.diskFree >= 2*g.reserve {
		return nil
	}

	size, err := sqlite.DescribeAppSize(ctx, store)
	switch {
	case err != nil:
		return []Finding{{"tables", StateSkip, err.Error(), ""}}
	case size == "":
		return nil
	}
	return []Finding{{"tables", StateWarn, size, "have the app delete rows, or provide more space"}}
}

// daysLeft returns the days until the disk is full or the reserve is reached. ok is false if there is no estimate.
func (g growthCheck) daysLeft() (days float64, ok bool) {
	bounded := g.set.MaxDisk > 0 && g.set.OverBudget == ""
	if bounded || g.Day.Period < minGrowthHistory || g.Day.PerDay == 0 || math.IsInf(g.FreeBytes, 1) {
		return 0, false
	}
	return max(0, g.FreeBytes-g.reserve) / g.Day.PerDay, true
}

func (g growthCheck) finding() Finding {
	if g.unknown.Check != "" {
		return g.unknown
	}
	if g.set.MaxDisk > 0 {
		return g.budgetFinding()
	}

	f := Finding{"growth", StateOK, "", g.hint()}
	switch {
	case g.Day.Period < minGrowthHistory:
		f.State, f.Detail = StateSkip,
			"too little history: an estimate needs "+units.RoughDuration(minGrowthHistory.Seconds())+
				" between the first start and the last write"
		return f
	case g.Day.PerDay == 0:
		f.Detail = "the size was level over the last " + units.RoughDuration(g.Day.Period.Seconds())
	default:
		f.Detail = fmt.Sprintf("%s a day over the last %s", units.RoughSize(g.Day.PerDay), units.RoughDuration(g.Day.Period.Seconds()))
	}

	if g.Week.Period >= 2*g.Day.Period && g.Week.PerDay > 0 {
		f.Detail += fmt.Sprintf(" (%s a day over %s)", units.RoughSize(g.Week.PerDay), units.RoughDuration(g.Week.Period.Seconds()))
	} else if g.Day.PerDay == 0 {
		f.Hint = ""
	}

	if days, ok := g.daysLeft(); ok {
		limit := "the disk is full"
		if g.reserve > 0 {
			limit += " except for the " + units.RoughSize(g.reserve) + " of --min-free-disk"
		}
		f.Detail += fmt.Sprintf("; at that rate, %s until %s", formatDaysLeft(days), limit)
		if days < warnDaysLeft && g.Day.Period >= warnGrowthHistory {
			f.State = StateWarn
		}
	}
	return f
}

// formatDaysLeft formats an estimate with less precision the further it reaches.
func formatDaysLeft(days float64) string {
	switch {
	case days < 10:
		return fmt.Sprintf("%.1f days", days)
	case days > 10*365.25:
		return "more than 10 years"
	}
	return fmt.Sprintf("%.0f days", days)
}

func (g growthCheck) hint() string {
	if len(g.bounds) == 0 {
		return "all retention flags are set, so the size should level off after their periods; " +
			"shorten them if it does not"
	}
	var list []string
	for _, b := range g.bounds {
		list = append(list, fmt.Sprintf("%s (%s)", strings.Join(b.flags, " or "), b.data))
	}
	return fmt.Sprintf(g.advice, strings.Join(list, ", "))
}

// fields returns the names and values that the JSON form of the finding has in addition. A number that is not known is
// null.
func (g growthCheck) fields() []any {
	var perDay, daysLeft any
	if g.Day.Period >= minGrowthHistory {
		perDay = int64(g.Day.PerDay)
	}
	if days, ok := g.daysLeft(); ok {
		daysLeft = math.Round(days*10) / 10
	}

	flags := []string{}
	for _, b := range g.bounds {
		flags = append(flags, b.flags...)
	}

	fields := []any{"bytes_per_day", perDay, "days_until_full", daysLeft, "period_seconds", int64(g.Day.Period.Seconds())}
	if g.set.MaxDisk == 0 {
		return append(fields, "flags", flags)
	}

	var historyDays any
	if days, ok := g.historyDays(); ok {
		historyDays = math.Round(days*1e4) / 1e4
	}
	return append(fields, "flags", []string{}, "history_days", historyDays)
}
