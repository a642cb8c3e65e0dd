package console

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/retry"
)

const (
	sampleInterval = 5 * time.Second
	keptSamples    = 180 // 15 minutes
)

// sample is one point of the charts. A nil value is unknown.
type sample struct {
	at                     time.Time
	steps, shipped, stored *float64 // per second
	inbox, outbox          *float64
}

// history holds the samples of the charts, in memory.
type history struct {
	mu      sync.Mutex
	samples []sample

	backlog   sample // the newest reading of inbox and outbox
	backlogAt time.Time
}

func (s *history) noteBacklog(inbox, outbox int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backlog, s.backlogAt = sample{inbox: new(float64(inbox)), outbox: new(float64(outbox))}, time.Now()
}

func (s *history) add(next sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.backlogAt) < maxCountReuse+sampleInterval {
		next.inbox, next.outbox = s.backlog.inbox, s.backlog.outbox
	}
	s.samples = append(s.samples[max(len(s.samples)-keptSamples+1, 0):], next)
}

// recent returns the samples. The last one gets the current backlog, so that a page that was just opened shows a first point.
func (s *history) recent() []sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.Clone(s.samples)
	if n := len(list); n > 0 && s.backlogAt.After(list[n-1].at) {
		list[n-1].inbox, list[n-1].outbox = s.backlog.inbox, s.backlog.outbox
	}
	return list
}

// Run samples the process's counters for the charts until ctx ends, and then returns nil. It does not read the database, so the
// backlog is known only for the times when a page was open.
func (c *Console) Run(ctx context.Context) error {
	var steps, shipped, stored rate
	if c.Node != nil {
		steps.total, shipped.total = c.Node.Steps, c.Node.Shipped
	}
	if c.Fold != nil {
		stored.total = c.Fold.Stored
	}
	for {
		c.history.add(sample{at: time.Now(), steps: steps.next(), shipped: shipped.next(), stored: stored.next()})
		if !retry.Sleep(ctx, sampleInterval) {
			return nil
		}
	}
}

// rate derives a rate from a counter.
type rate struct {
	total func() int64 // nil if the process has no such counter
	last  int64
	at    time.Time
}

// next returns the increase per second since the previous call, or nil if there was none.
func (r *rate) next() *float64 {
	if r.total == nil {
		return nil
	}
	previous := *r
	r.last, r.at = r.total(), time.Now()
	if previous.at.IsZero() {
		return nil
	}
	return new(math.Round(float64(r.last-previous.last)/r.at.Sub(previous.at).Seconds()*100) / 100)
}

// historyLine is one line of a chart.
type historyLine struct {
	label string
	value func(sample) *float64
}

// chart returns a figure that charts.js draws from its data attribute.
func chart(id, title, caption string, samples []sample, lines ...historyLine) g.Node {
	plot := struct {
		Labels []string     `json:"labels"`
		Data   [][]*float64 `json:"data"` // Unix seconds, and then the values of each line
	}{Data: make([][]*float64, 1+len(lines))}
	for _, s := range samples {
		plot.Data[0] = append(plot.Data[0], new(float64(s.at.Unix())))
	}
	for i, line := range lines {
		plot.Labels = append(plot.Labels, line.label)
		for _, s := range samples {
			plot.Data[1+i] = append(plot.Data[1+i], line.value(s))
		}
	}
	data, _ := json.Marshal(plot) // the values are finite
	return card(id, title, h.Figure(h.Data("plot", string(data)),
		h.Div(h.ID(id+"-canvas"), h.Class("plot"), h.Data("keep", "")), h.FigCaption(h.Class("muted small"), g.Text(caption))))
}
