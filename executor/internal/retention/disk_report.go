package retention

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor/internal/inbox"
	"postrider/internal/setup"
	"postrider/internal/units"
	"postrider/outbox"
)

type metrics struct {
	expired, deadLetters prometheus.Counter
	budget, exceeded     prometheus.Gauge
}

func newMetrics(expired prometheus.Counter) metrics {
	return metrics{
		expired: expired,
		deadLetters: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "postrider_dead_letters_deleted_total",
			Help: "Repeated dead letters of unattended agents that were deleted for the disk budget or a low disk.",
		}),
		budget: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "postrider_disk_budget_bytes",
			Help: "The size that --max-disk allows for the database and its WAL, or 0 if there is no budget.",
		}),
		exceeded: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "postrider_disk_budget_exceeded",
			Help: "1 while the data does not fit into the disk budget, otherwise 0.",
		}),
	}
}

// Collectors returns the metrics of the disk budget.
func (c *Cleaner) Collectors() []prometheus.Collector {
	return []prometheus.Collector{c.m.deadLetters, c.m.budget, c.m.exceeded}
}

// OverBudget says why the last pass has left the database above its budget, or returns "". It is safe for concurrent use.
func (c *Cleaner) OverBudget() string {
	warning, _ := c.warning.Load().(string)
	return warning
}

// cause says why the pass deletes history.
func (c *Cleaner) cause() string {
	if c.pass.budgetExceeded {
		return setup.OverBudget
	}
	return setup.LowDisk
}

// reportDeleted notes and logs why the pass has deleted history, if it has.
func (c *Cleaner) reportDeleted() {
	d := &c.budget.Deleted
	if !c.pass.overBudget || *d == c.stored.Deleted {
		return
	}

	d.Cause = c.cause()
	d.LastUS = c.store.NowUS()
	if d.Cause == setup.LowDisk && c.throttle.Allow("low disk") {
		c.log.Warn("deleted the oldest history to keep accepting inputs, because the disk is low; "+
			"--max-disk off keeps everything", "total", d.Counts())
	} else if d.Cause == setup.OverBudget && time.Since(c.loggedAt) >= ratePeriod {
		c.loggedAt = time.Now()
		c.log.Info("deleted the oldest history to stay within --max-disk", "total", d.Counts())
	}
}

// ratePeriod is half of the longest time over which the growth beyond the budget is measured.
const ratePeriod = 12 * time.Hour

// report updates OverBudget and the metrics from c.space, and returns OverBudget.
func (c *Cleaner) report(ctx context.Context) (warning string) {
	s := c.space
	over := s.budget > 0 && s.used+s.walLimit > s.lastResort.limit+s.wal
	growing := !c.earlier[0].at.IsZero() && s.used >= c.earlier[0].used
	switch {
	case !over || !growing:
		c.earlier = [2]space{s, s}
	case s.at.Sub(c.earlier[1].at) > ratePeriod:
		c.earlier = [2]space{c.earlier[1], s}
	}

	if c.pressure.futile && s.headroom <= 0 && c.throttle.Allow("futile") {
		c.log.Warn("history is kept, because deleting it would not free enough of the disk to accept inputs")
	}

	exceeded := 0.0
	if over {
		exceeded, warning = 1, c.describeExcess(ctx)
		if c.pass.exhausted && c.throttle.Allow("over budget") {
			c.log.Warn("the database exceeds its disk budget", "detail", warning)
		}
	}

	c.App.observe(s.used, over || s.free < 2*s.reserve)
	c.m.budget.Set(float64(s.budget))
	c.m.exceeded.Set(exceeded)
	c.warning.Store(warning)
	return warning
}

func (c *Cleaner) describeExcess(ctx context.Context) string {
	s := &c.space
	limit := "the " + units.RoughSize(float64(s.budget)) + " of --max-disk"
	if s.lastResort.limit < s.budget-s.wal {
		limit = "the disk has room for above --min-free-disk"
	}
	text := fmt.Sprintf("the database and its WAL need %s, more than %s", units.RoughSize(float64(s.used+s.walLimit)), limit)

	switch {
	case c.pass.failed:
		return text + ", and deleting has failed; " + c.forecast(ctx)
	case c.pass.damaged:
		return text + ", and damaged rows cannot be deleted; " + c.forecast(ctx)
	case c.pressure.futile && !c.pass.overBudget:
		return text + ", and deleting history would not free enough; " + c.forecast(ctx)
	case !c.pass.exhausted:
		return text + "; history is being deleted"
	}

	text += ", and no history is left to delete"
	var pending, dead, shipments int64
	unsent, err := outbox.New(c.store, "").Summary(ctx)
	if err == nil {
		err = c.store.Get(ctx, `SELECT
				(SELECT count(*) FROM inbox i INDEXED BY inbox_pending WHERE `+inbox.PendingSQL+`),
				(SELECT count(*) FROM inbox INDEXED BY inbox_dead WHERE outcome = 'dead'),
				(SELECT count(*) FROM ship_log WHERE seq > 0)`,
			nil, &pending, &dead, &shipments)
	}
	text += "; " + c.forecast(ctx)
	if err != nil { // the warning matters more than the counts
		return text
	}
	return fmt.Sprintf("%s (unsent records: %d, unconfirmed shipments: %d, pending inputs: %d, dead letters: %d, runs: %d)",
		text, unsent.Pending, shipments, pending, dead+unsent.Dead, s.runs)
}

// forecast says when the disk will be full, at the rate since the budget was exceeded.
func (c *Cleaner) forecast(ctx context.Context) string {
	s, before := &c.space, &c.earlier[0]
	var perSecond float64
	if period := s.at.Sub(before.at); period > 0 && s.used > before.used {
		perSecond = float64(s.used-before.used) / period.Seconds()
	} else if growth, err := c.store.Growth(ctx); err == nil { // as after a restart
		perSecond = growth.Day.PerDay / (24 * time.Hour).Seconds()
	}

	switch {
	case s.headroom <= 0:
		return "the disk is full except for its reserve"
	case perSecond == 0 || math.IsInf(s.headroom, 1):
		return units.RoughSize(s.headroom) + " left until the disk is full, and no growth at present"
	}
	return "at the present rate, " + units.RoughDuration(s.headroom/perSecond) + " until the disk is full"
}
