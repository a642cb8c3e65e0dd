// Package schedule parses cron expressions and intervals, and computes their ticks. It does no I/O.
package schedule

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // small devices often have no time zone database

	cron "github.com/netresearch/go-cron"

	"postrider/internal/units"
)

// Limits of an interval.
const (
	minInterval = 100 * time.Millisecond
	maxInterval = 3650 * 24 * time.Hour
)

// Spec says when a schedule ticks: at the wall-clock times of a cron expression, or at a fixed interval.
type Spec struct {
	text     string
	interval time.Duration
	cron     *cron.SpecSchedule // nil for an interval
}

// dialect is that of a crontab: five fields, and a day matches if either of two restricted day fields does.
const dialect = cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom | cron.StepWildcard |
	cron.LenientSteps | cron.StrictDays

// Parse parses a cron expression with five fields, a descriptor such as @daily, or "@every DURATION". Each may follow
// CRON_TZ=ZONE; the default is the local time zone.
func Parse(text string) (Spec, error) {
	fields := strings.Fields(text)
	s, zone := Spec{text: strings.Join(fields, " ")}, time.Local
	if len(fields) > 0 {
		if name, ok := CutZone(fields[0]); ok {
			var err error
			if zone, err = time.LoadLocation(strings.Trim(name, `"'`)); err != nil || name == "" {
				return Spec{}, fmt.Errorf("unknown time zone %.64q; use a name such as Europe/Berlin or UTC", name)
			}
			fields = fields[1:]
		}
	}

	var err error
	switch {
	case len(fields) > 0 && strings.EqualFold(fields[0], "@every"):
		s.interval, err = parseInterval(strings.Join(fields[1:], " "))
	case len(fields) > 0 && fields[0][0] == '@':
		s.cron, err = parseDescriptor(strings.ToLower(strings.Join(fields, " ")))
	case len(fields) == len(cronFields):
		s.cron, err = parseCron(fields)
	default:
		err = fmt.Errorf("want 5 fields (minute, hour, day of month, month, day of week) or @every DURATION; it has %d", len(fields))
	}
	if err != nil {
		return Spec{}, err
	}

	if s.cron != nil {
		s.cron.Location = zone
	}
	return s, nil
}

// CutZone returns text without a leading CRON_TZ= or TZ=, and reports whether it had one.
func CutZone(text string) (rest string, found bool) {
	if rest, found = strings.CutPrefix(text, "CRON_TZ="); found {
		return rest, true
	}
	return strings.CutPrefix(text, "TZ=")
}

func parseInterval(text string) (time.Duration, error) {
	d, err := units.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("@every: %w", err)
	}
	if d < minInterval || d > maxInterval {
		return 0, fmt.Errorf("@every: %s is not between %s and 3650d", text, minInterval)
	}
	return d, nil
}

// cronFields describes the five fields of an expression.
var cronFields = [...]struct {
	name, values string
	size         int
}{{"minute", "0 to 59", 60}, {"hour", "0 to 23", 24}, {"day of month", "1 to 31", 31}, {"month", "1 to 12 or JAN to DEC", 12}, {"day of week", "0 to 7 or SUN to SAT", 7}}

// Nine years reach the next February 29, also across the year 2100.
var parser = cron.MustNewParser(dialect).WithMaxSearchYears(9)

func parseDescriptor(text string) (*cron.SpecSchedule, error) {
	parsed, _ := parser.Parse(text) // its errors do not list the choices
	if spec, ok := parsed.(*cron.SpecSchedule); ok {
		return spec, nil
	}
	return nil, fmt.Errorf("want @hourly, @daily, @weekly, @monthly, @yearly or @every DURATION, not %.40q", text)
}

func parseCron(fields []string) (*cron.SpecSchedule, error) {
	for i, f := range cronFields { // each on its own, because the parser's errors do not name the field
		alone := []string{"*", "*", "*", "*", "*"}
		alone[i] = fields[i]
		if _, err := parser.Parse(strings.Join(alone, " ")); err != nil {
			return nil, fmt.Errorf("%s: want * or values from %s, with lists, ranges and steps, not %.40q", f.name, f.values, fields[i])
		}
		for item := range strings.SplitSeq(fields[i], ",") {
			_, text, _ := strings.Cut(item, "/")
			if step, _ := strconv.Atoi(text); step > f.size { // */90 would mean once an hour
				return nil, fmt.Errorf("%s: a step is at most %d, not %d; use @every for a longer interval", f.name, f.size, step)
			}
		}
	}
	parsed, err := parser.Parse(strings.Join(fields, " "))
	if err != nil {
		return nil, err
	}
	return parsed.(*cron.SpecSchedule), nil
}

// String returns the parsed text, with single spaces between its fields.
func (s Spec) String() string { return s.text }

// IsInterval reports whether the ticks are a fixed duration apart, whatever the wall clock says.
func (s Spec) IsInterval() bool { return s.cron == nil }

// Zone returns the time zone of a cron expression, or UTC for an interval.
func (s Spec) Zone() *time.Location {
	if s.cron == nil {
		return time.UTC
	}
	return s.cron.Location
}

// Next returns the first tick after t, or the zero time if there is none.
//
// A time that daylight saving skips ticks after the change: 02:30 becomes 03:30. A time that it repeats ticks only the
// first time, unless the expression matches every hour.
func (s Spec) Next(t time.Time) time.Time {
	if s.cron == nil {
		return t.Add(s.interval)
	}
	const allHours = 1<<24 - 1
	t = s.cron.Next(t)
	for s.cron.Hour&allHours != allHours && !t.IsZero() && isRepeat(t.In(s.cron.Location)) {
		t = s.cron.Next(t)
	}
	return t
}

// isRepeat reports whether the clocks of t's zone show its time for the second time, because they were set back.
func isRepeat(t time.Time) bool {
	change, _ := t.ZoneBounds()
	if change.IsZero() {
		return false
	}
	_, before := change.Add(-time.Second).Zone()
	_, after := t.Zone()
	return t.Sub(change) < time.Duration(before-after)*time.Second
}
