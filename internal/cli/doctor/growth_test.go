package doctor

import (
	"math"
	"strings"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

func TestDoctorDescribesGrowth(t *testing.T) {
	const day, mib = 24 * time.Hour, 1 << 20
	for name, c := range map[string]struct {
		day, week     sqlite.Trend
		free, reserve float64
		state, detail string
		numbers       string
	}{
		"new": {sqlite.Trend{Period: time.Minute, PerDay: mib}, sqlite.Trend{}, mib, 0,
			StateSkip, "too little history", `"bytes_per_day":null,"days_until_full":null,"period_seconds":60,`},
		"level": {sqlite.Trend{Period: day}, sqlite.Trend{Period: 7 * day}, mib, 0,
			StateOK, "the size was level over the last 24 hours", `"bytes_per_day":0,"days_until_full":null,`},
		"level on a quiet day": {sqlite.Trend{Period: day}, sqlite.Trend{Period: 7 * day, PerDay: mib}, mib, 0,
			StateOK, "level over the last 24 hours (1.0 MiB a day over 7 days)", `"bytes_per_day":0,`},
		"growing": {sqlite.Trend{Period: day, PerDay: mib}, sqlite.Trend{Period: day, PerDay: mib}, 100 * mib, 0,
			StateOK, "1.0 MiB a day over the last 24 hours; at that rate, 100 days until the disk is full", `"bytes_per_day":1048576,"days_until_full":100,`},
		"growing slowly": {sqlite.Trend{Period: day, PerDay: mib}, sqlite.Trend{}, 4000 * mib, 0,
			StateOK, "at that rate, more than 10 years until the disk is full", `"days_until_full":4000,`},
		"near the reserve": {sqlite.Trend{Period: day, PerDay: 8 * mib}, sqlite.Trend{}, 100 * mib, 64 * mib,
			StateWarn, "4.5 days until the disk is full except for the 64.0 MiB of --min-free-disk", `"days_until_full":4.5,`},
		"within the reserve": {sqlite.Trend{Period: day, PerDay: mib}, sqlite.Trend{}, mib, 64 * mib,
			StateWarn, "0.0 days until", `"days_until_full":0,`},
		"short burst": {sqlite.Trend{Period: 20 * time.Minute, PerDay: mib}, sqlite.Trend{}, 2 * mib, 0,
			StateOK, "over the last 20 minutes; at that rate, 2.0 days", `"days_until_full":2,`},
		"disk without size": {sqlite.Trend{Period: day, PerDay: mib}, sqlite.Trend{}, math.Inf(1), 0,
			StateOK, "1.0 MiB a day", `"days_until_full":null,`},
	} {
		g := growthCheck{Day: c.day, Week: c.week, FreeBytes: c.free, reserve: c.reserve}
		f, numbers := g.finding(), string(ops.Object(g.fields()...))
		if f.State != c.state || !strings.Contains(f.Detail, c.detail) || !strings.Contains(numbers, c.numbers) || (f.Hint == "") != (name == "level") {
			t.Errorf("%s: %+v, %s", name, f, numbers)
		}
	}
}

func TestDoctorTellsHowMuchHistoryFits(t *testing.T) {
	const day, mib = 24 * time.Hour, 1 << 20
	for want, c := range map[string]struct {
		set    query.Bounds
		perDay float64
	}{
		`ok 40 days of history fit into the 128.0 MiB of --max-disk "history_days":40}`: {query.Bounds{Used: 100 * mib, History: 40 * day}, 0},
		`ok 50 days of history fit into the 128.0 MiB of --max-disk "history_days":50}`: {query.Bounds{Used: 20 * mib, History: 10 * day}, 2 * mib},
		`warn too much "history_days":0}`:                                               {query.Bounds{Used: 200 * mib, OverBudget: "too much"}, mib},
	} {
		g := growthCheck{Day: sqlite.Trend{Period: day, PerDay: c.perDay}, FreeBytes: mib, set: c.set}
		g.set.MaxDisk, g.set.Capacity = 128*mib, 100*mib
		f, numbers := g.finding(), string(ops.Object(g.fields()...))
		got := f.State + " " + f.Detail + " " + numbers[strings.LastIndex(numbers, ",")+1:]
		if got != want || strings.Contains(numbers, `"days_until_full":null`) != (f.State == StateOK) {
			t.Errorf("got %s in %s, want %s", got, numbers, want)
		}
	}
}
