package retry

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// maxCauses limits the causes of one subject. Further ones are counted together.
	maxCauses = 16

	// minRecent is the least time for which a cause may still exist after its last failure; see tallied.recent.
	minRecent = 10 * time.Minute

	// forgetAfter is longer than a day, so that a daily failure is remembered.
	forgetAfter = 25 * time.Hour
)

// reportBackoff spaces the reports of one cause.
var reportBackoff = Backoff{Min: time.Minute, Max: time.Hour}

// Cause is a kind of failure.
type Cause struct {
	Subject string // what has failed; from a small fixed set
	Text    string // safe to publish
	Private string // tells causes with the same Text apart, and is never shown
}

// Tally counts failures by cause, and selects those to report: the first of each cause, and then one at intervals that
// double from a minute to an hour. Its size is bounded. The zero value is ready, and it is safe for concurrent use.
type Tally struct {
	mu       sync.Mutex
	subjects map[string]map[Cause]*tallied
}

type tallied struct {
	count int64
	last  time.Time
	gap   time.Duration // the time between the last two failures
	over  bool

	reports    int
	nextReport time.Time
	selected   string // the ID of the failure that Peek has selected, until it is added
}

// recent reports whether the cause may still exist. One that fails at long intervals counts until it has missed a turn.
func (e *tallied) recent() bool {
	return !e.over && time.Since(e.last) < min(max(minRecent, 2*e.gap), forgetAfter)
}

// Peek returns what Add will return for the failure with a unique id. A transaction may repeat it.
func (t *Tally) Peek(c Cause, id string) (count int64, report bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e := t.entry(c)
	return e.count + 1, e.selects(id)
}

// Add counts a failure. It returns the number of failures with its cause, and whether to report this one.
func (t *Tally) Add(c Cause, id string) (count int64, report bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e := t.entry(c)
	e.count, e.gap, e.last, e.over = e.count+1, time.Since(e.last), time.Now(), false
	if report = e.selects(id); report {
		e.selected = ""
	}
	return e.count, report
}

// Resolve removes a cause from Recent until it fails again. Its reports keep their spacing.
func (t *Tally) Resolve(c Cause) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if e := t.subjects[c.Subject][c]; e != nil {
		e.over = true
	}
}

func (e *tallied) selects(id string) bool {
	if now := time.Now(); !now.Before(e.nextReport) {
		e.selected, e.nextReport = id, now.Add(reportBackoff.Limit(e.reports))
		e.reports++
	}
	return e.selected == id
}

// entry returns the counts that a cause belongs to. The caller holds t.mu.
func (t *Tally) entry(c Cause) *tallied {
	if t.subjects == nil {
		t.subjects = map[string]map[Cause]*tallied{}
	}
	if t.subjects[c.Subject] == nil {
		t.subjects[c.Subject] = map[Cause]*tallied{}
	}

	causes, keep := t.subjects[c.Subject], forgetAfter
	if causes[c] == nil && len(causes) >= maxCauses {
		keep = reportBackoff.Max
	}
	maps.DeleteFunc(causes, func(_ Cause, e *tallied) bool { return time.Since(e.last) > keep })

	if causes[c] == nil && len(causes) >= maxCauses {
		c = Cause{Subject: c.Subject, Text: "other causes"}
	}
	if causes[c] == nil {
		causes[c] = &tallied{last: time.Now()}
	}
	return causes[c]
}

// Repeats reports whether a failure with the cause was added in the last few minutes.
func (t *Tally) Repeats(c Cause) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	e := t.entry(c)
	return e.count > 0 && time.Since(e.last) < minRecent
}

// Recent describes the causes that may still exist, in sorted order.
func (t *Tally) Recent() (lines []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	counts, last := map[string]int64{}, map[string]string{}
	for _, causes := range t.subjects {
		for c, e := range causes {
			if name := c.Subject + ": " + c.Text; e.count > 0 && e.recent() {
				counts[name] += e.count
				last[name] = max(last[name], e.last.UTC().Format(time.RFC3339))
			}
		}
	}

	for name, count := range counts {
		lines = append(lines, fmt.Sprintf("%s (failures: %d, the last at %s)", name, count, last[name]))
	}
	slices.Sort(lines)
	return lines
}
