package llm

import "github.com/prometheus/client_golang/prometheus"

// tokensHelp must equal the text in package executor, which has the series of the other agents.
const tokensHelp = "Tokens that models have read and written. An LLM agent estimates them if its server reports none."

// metrics is a collector of one agent's counters. The agent's name is a constant label, so that several can be registered.
type metrics struct {
	tokens, requests *prometheus.CounterVec
}

func newMetrics(agent string) *metrics {
	labels := prometheus.Labels{"agent": agent}
	m := &metrics{
		tokens: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "postrider_llm_tokens_total", ConstLabels: labels,
			Help: tokensHelp}, []string{"kind"}),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "postrider_llm_requests_total", ConstLabels: labels,
			Help: "Requests to the model server, by outcome."}, []string{"outcome"}),
	}
	m.tokens.WithLabelValues("input")
	m.tokens.WithLabelValues("output")
	m.requests.WithLabelValues("ok")
	for _, outcome := range outcomes {
		m.requests.WithLabelValues(outcome)
	}
	return m
}

// count records a successful request.
func (m *metrics) count(u Usage) {
	m.requests.WithLabelValues("ok").Inc()
	m.tokens.WithLabelValues("input").Add(float64(u.InputTokens))
	m.tokens.WithLabelValues("output").Add(float64(u.OutputTokens))
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(c chan<- *prometheus.Desc) {
	m.tokens.Describe(c)
	m.requests.Describe(c)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(c chan<- prometheus.Metric) {
	m.tokens.Collect(c)
	m.requests.Collect(c)
}
