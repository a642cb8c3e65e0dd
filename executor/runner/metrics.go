package runner

import (
	"context"
	"database/sql"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"postrider/executor/internal/calls"
	"postrider/internal/sqlite"
)

type metrics struct {
	attempts *prometheus.CounterVec
	duration prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer, keys []string) *metrics {
	m := &metrics{
		attempts: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_call_attempts_total",
			Help: "Attempts of calls, by tool or server and by outcome.",
		}, []string{"tool", "outcome"}),
		duration: promauto.With(reg).NewHistogram(prometheus.HistogramOpts{
			Name:    "postrider_call_duration_seconds",
			Help:    "Time that a tool took for one attempt of a call.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 20),
		}),
	}

	for _, key := range keys {
		for _, outcome := range []string{outcomeOK, outcomeError, outcomeUncertain, outcomeUnreachable} {
			m.attempts.WithLabelValues(key, outcome)
		}
	}

	return m
}

var (
	descCalls  = prometheus.NewDesc("postrider_calls", "Unfinished calls by status.", []string{"status"}, nil)
	descOldest = prometheus.NewDesc("postrider_calls_oldest_timestamp_seconds",
		"Creation time of the oldest unfinished call with a status; 0 if there is none.", []string{"status"}, nil)
	descOutage = prometheus.NewDesc("postrider_tool_outage",
		"1 while the tool or server is unreachable and its calls wait.", []string{"tool"}, nil)
)

// Describe implements prometheus.Collector.
func (r *Runner) Describe(ch chan<- *prometheus.Desc) {
	ch <- descCalls
	ch <- descOldest
	ch <- descOutage
}

// Collect implements prometheus.Collector: it reads the values from the database at each scrape.
func (r *Runner) Collect(ch chan<- prometheus.Metric) {
	down := map[string]float64{}
	for name := range r.Outages() {
		_, key := r.find(name)
		down[key] = 1
	}
	for _, key := range r.keys() {
		ch <- prometheus.MustNewConstMetric(descOutage, prometheus.GaugeValue, down[key], key)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	type backlog struct{ count, oldestUS float64 }
	byStatus := map[string]backlog{
		calls.Pending:          {},
		calls.AwaitingApproval: {},
		calls.Started:          {},
		calls.Uncertain:        {},
	}

	err := sqlite.EachRow(ctx, r.store, "count unfinished calls",
		"SELECT status, created_us FROM call INDEXED BY call_unfinished WHERE finished = 0", nil,
		func(rows *sql.Rows) error {
			var status string
			var createdUS float64
			err := rows.Scan(&status, &createdUS)
			b := byStatus[status]
			b.count++
			if b.count == 1 || createdUS < b.oldestUS {
				b.oldestUS = createdUS
			}
			byStatus[status] = b
			return err
		})
	if err != nil {
		ch <- prometheus.NewInvalidMetric(descCalls, err)
		return
	}

	for status, b := range byStatus {
		ch <- prometheus.MustNewConstMetric(descCalls, prometheus.GaugeValue, b.count, status)
		ch <- prometheus.MustNewConstMetric(descOldest, prometheus.GaugeValue, b.oldestUS/1e6, status)
	}
}
