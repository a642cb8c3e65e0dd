package relay

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	connected                               prometheus.Gauge
	lastAck                                 prometheus.Gauge
	sessions, published, acked, redelivered prometheus.Counter
	superseded                              prometheus.Counter
	batches, batchesRefused                 prometheus.Counter // nil for a device broker
	restarts                                *prometheus.CounterVec
	shipped                                 atomic.Int64 // the value of acked
}

// Shipped returns the number of records that the relay has marked as shipped, including those that it skipped.
func (r *Relay) Shipped() int64 { return r.metrics.shipped.Load() }

// addBatches adds the metrics of Options.Batch.
func (m *metrics) addBatches(reg prometheus.Registerer, delay time.Duration) {
	m.batches = promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "postrider_relay_batches_total",
		Help: "Compressed batches of events passed to the MQTT client.",
	})
	m.batchesRefused = promauto.With(reg).NewCounter(prometheus.CounterOpts{
		Name: "postrider_relay_batches_refused_total",
		Help: "Refused or dropped batches that made the relay send smaller batches or single events.",
	})
	promauto.With(reg).NewGauge(prometheus.GaugeOpts{
		Name: "postrider_relay_batch_delay_seconds",
		Help: "How long an event may wait for its batch, or 0 if the relay sends no batches.",
	}).Set(delay.Seconds())
}

func newMetrics(reg prometheus.Registerer, prefix string) *metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return promauto.With(reg).NewGauge(prometheus.GaugeOpts{Name: prefix + name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Name: prefix + name, Help: help})
	}

	m := &metrics{
		connected: gauge("connected", "1 while the relay is connected to the broker, otherwise 0."),
		lastAck: gauge("last_ack_timestamp_seconds",
			"Unix time of the last acknowledgement committed to the outbox, or 0 if none."),
		sessions:  counter("sessions_total", "Connections established to the broker for publishing."),
		published: counter("published_total", "Records passed to the MQTT client, including redeliveries."),
		acked: counter("acked_total",
			"Records acknowledged in the outbox after their PUBACK, or skipped as expired, withheld or superseded."),
		redelivered: counter("redelivered_total",
			"Records published again because an earlier session did not acknowledge them."),
		superseded: counter("superseded_total",
			"Retained messages skipped because the broker had acknowledged a later one on their topic."),
		restarts: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: prefix + "restarts_total",
			Help: "Relay sessions that failed or could not start, by reason.",
		}, []string{"reason"}),
	}

	reasons := []string{
		"refused", "panic", "locked", "fenced", "copy", "name_in_use", "recheck",
		"credentials", "unreachable", "timeout", "protocol", "closed", "other",
	}
	for _, reason := range reasons {
		m.restarts.WithLabelValues(reason)
	}
	return m
}
