package postgres

import (
	"context"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/fold"
)

const scrapeTimeout = 5 * time.Second

type metrics struct {
	inserted, deleted, encoded, skipped, refills, failures prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Sink) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "postrider_postgres_" + name, Help: help})
	}
	gauge := func(name, help string, read func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "postrider_postgres_" + name, Help: help}, read)
	}
	// backlogGauge is 0 without a backlog, and NaN if the fold cannot be read.
	backlogGauge := func(name, help string, read func(*fold.Backlog) float64) prometheus.Collector {
		return gauge(name, help, func() float64 {
			ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
			defer cancel()
			switch b, err := s.fold.SinkBacklog(ctx); {
			case err != nil:
				return math.NaN()
			case b == nil || b.Changes == 0:
				return 0
			default:
				return read(b)
			}
		})
	}

	m := &metrics{
		inserted: counter("inserted_rows_total", "Rows inserted into postrider.events."),
		deleted:  counter("deleted_rows_total", "Rows deleted from postrider.events because they were undone or replaced."),
		encoded:  counter("encoded_events_total", "Events that were stored partly in base64, because PostgreSQL cannot hold them unchanged."),
		skipped:  counter("skipped_events_total", "Events that were not written, because their time is before the horizon."),
		refills:  counter("refills_total", "Times that the fold found postrider.events emptied or replaced, and began to refill it."),
		failures: counter("failures_total", "Failed attempts to connect or write to PostgreSQL."),
	}
	if reg == nil {
		return m, nil
	}

	for _, c := range []prometheus.Collector{m.inserted, m.deleted, m.encoded, m.skipped, m.refills, m.failures,
		gauge("up", "1 while the fold can write to PostgreSQL, otherwise 0.", func() float64 {
			if s.getStatus().writing {
				return 1
			}
			return 0
		}),
		gauge("fenced_partitions", "Partitions that another fold has taken over.", func() float64 { return float64(len(s.getStatus().fences)) }),
		gauge("missing_events", "Pruned events that PostgreSQL lacks, unless their loss was accepted.", func() float64 { return float64(s.getStatus().missing) }),
		backlogGauge("pending_changes", "Changes that PostgreSQL does not have yet.", func(b *fold.Backlog) float64 { return float64(b.Changes) }),
		backlogGauge("oldest_pending_timestamp_seconds", "When the oldest pending change was made, or 0 if there is none.", func(b *fold.Backlog) float64 {
			return float64(b.Since.UnixMicro()) / 1e6
		}),
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
