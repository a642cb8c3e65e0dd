package relay

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	connected                               prometheus.Gauge
	lastAck                                 prometheus.Gauge
	sessions, published, acked, redelivered prometheus.Counter
	restarts                                *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: "postrider_relay_" + name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "postrider_relay_" + name, Help: help})
	}
	m := &metrics{
		connected:   gauge("connected", "1 while a session has a connection."),
		lastAck:     gauge("last_ack_timestamp_seconds", "When the last PUBACK was committed to the outbox; 0: none yet."),
		sessions:    counter("sessions_total", "Connections that were established."),
		published:   counter("published_total", "Records handed to the MQTT client, repeated ones among them."),
		acked:       counter("acked_total", "Records acknowledged in the outbox after their PUBACK."),
		redelivered: counter("redelivered_total", "Records published again because an earlier session did not see their PUBACK."),
		restarts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_relay_restarts_total", Help: "Sessions that ended without being told to, by reason.",
		}, []string{"reason"}),
	}
	for _, reason := range []string{"refused", "panic", "locked", "fenced", "copy", "credentials", "unreachable", "timeout", "protocol", "closed", "other"} {
		m.restarts.WithLabelValues(reason)
	}
	if reg != nil {
		reg.MustRegister(m.connected, m.lastAck, m.sessions, m.published, m.acked, m.redelivered, m.restarts)
	}
	return m
}
