package executor

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/waits"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/trait"
)

type metrics struct {
	steps    *prometheus.CounterVec
	duration prometheus.Histogram
	refused  prometheus.Gauge
	expired  prometheus.Counter

	transactions      *prometheus.CounterVec
	tokens            *prometheus.CounterVec
	discarded         prometheus.Counter
	duplicateCommands prometheus.CounterFunc

	committed atomic.Int64
}

// Committed returns the number of steps that the executor has committed.
func (e *Executor) Committed() int64 { return e.m.committed.Load() }

func newMetrics(reg prometheus.Registerer, store *sqlite.Store, agents map[string]agent.Agent) *metrics {
	m := &metrics{
		steps: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_steps_total",
			Help: "Step attempts, by agent and outcome.",
		}, []string{"agent", "outcome"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "postrider_step_duration_seconds",
			Help:    "Duration of a step attempt, from invoking the agent to the commit.",
			Buckets: prometheus.ExponentialBuckets(0.0002, 2, 20),
		}),
		refused: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "postrider_inputs_refused",
			Help: "1 while outside inputs are refused because the disk is nearly full, " +
				"the WAL is too large or too many records are pending.",
		}),
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "postrider_runs_expired_total",
			Help: "Finished and idle runs that retention has deleted.",
		}),
		transactions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_app_transactions_total",
			Help: "Transactions on an app's own tables, by outcome.",
		}, []string{"outcome"}),
		tokens: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_llm_tokens_total",
			Help: "Tokens that models have read and written. An LLM agent estimates them if its server reports none.",
		}, []string{"agent", "kind"}),
		discarded: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "postrider_steps_discarded_total",
			Help: "Steps of pure agents and workflows that were computed ahead, and then not committed.",
		}),
		duplicateCommands: prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "postrider_commands_duplicate_total",
			Help: "Commands that were dropped because their sender had already used the ID.",
		}, func() float64 { return float64(inbox.DuplicateCommands(store)) }),
	}

	for name, a := range agents {
		for _, outcome := range []string{"ok", "waiting", "paused", "dead", "fenced", "stopped", "error"} {
			m.steps.WithLabelValues(name, outcome)
		}
		if trait.Of(a).Workflow {
			m.countTokens(name, agent.Usage{})
		}
	}
	for _, outcome := range []string{"committed", "rolled_back", "too_slow", "refused"} {
		m.transactions.WithLabelValues(outcome)
	}
	if reg != nil {
		reg.MustRegister(m.steps, m.duration, m.refused, m.expired, m.discarded, m.duplicateCommands, unchecked{m.tokens},
			skipCounter(store, "max_age", inbox.SkippedOld), skipCounter(store, "latest", inbox.SkippedSuperseded),
			skipCounter(store, "overlap", inbox.SkippedStart), m.transactions)
	}

	return m
}

func (m *metrics) countTokens(name string, u agent.Usage) {
	m.tokens.WithLabelValues(name, "input").Add(float64(u.InputTokens))
	m.tokens.WithLabelValues(name, "output").Add(float64(u.OutputTokens))
}

// countTransaction counts an app's transaction that has ended. cause is the error of its commit or rollback.
func (m *metrics) countTransaction(isCommit bool, cause error) {
	outcome := "rolled_back"
	switch {
	case isCommit && cause == nil:
		outcome = "committed"
	case errors.Is(cause, sqlite.ErrTooSlow):
		outcome = "too_slow"
	case errors.Is(cause, ErrRefused):
		outcome = "refused"
	}
	m.transactions.WithLabelValues(outcome).Inc()
}

// unchecked hides a collector's descriptions from the registry. Each LLM agent registers its own series of
// postrider_llm_tokens_total, which the registry would refuse otherwise. Their help texts must be equal.
type unchecked struct{ prometheus.Collector }

// Describe implements prometheus.Collector.
func (unchecked) Describe(chan<- *prometheus.Desc) {}

// skipCounter counts the inputs that were skipped with a warning.
func skipCounter(store *sqlite.Store, reason, warning string) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name:        "postrider_inputs_skipped_total",
		Help:        "Inputs skipped because of --max-age or --latest, and starts skipped for an unfinished run.",
		ConstLabels: prometheus.Labels{"reason": reason},
	}, func() float64 { return float64(store.Warnings(warning)) })
}

var (
	descOldestDue = prometheus.NewDesc("postrider_inbox_oldest_due_timestamp_seconds",
		"When the agent's oldest waiting input became due, or 0. Paused and ended runs are left out.",
		[]string{"agent"}, nil)
	descRuns         = prometheus.NewDesc("postrider_runs", "Runs by status.", []string{"status"}, nil)
	descInboxPending = prometheus.NewDesc("postrider_inbox_pending", "Pending inputs, including timers.", nil, nil)
	descOutage       = prometheus.NewDesc("postrider_agent_outage",
		"1 while the agent's service is unavailable and its runs wait.", []string{"agent"}, nil)
	descInboxDead = prometheus.NewDesc("postrider_inbox_dead", "Dead letters in the inbox.", nil, nil)
	descDeferred  = prometheus.NewDesc("postrider_runs_deferred",
		"Runs of concurrent workflows that wait for a function of ctx.run.", nil, nil)
	descFailing = prometheus.NewDesc("postrider_runs_pending_failure",
		"Workflows that still wait although a failure is pending.", nil, nil)
	descWaiting = prometheus.NewDesc("postrider_commands_waiting",
		"Commands from other nodes that wait for an earlier command.", nil, nil)
)

// Describe implements prometheus.Collector.
func (e *Executor) Describe(ch chan<- *prometheus.Desc) {
	ch <- descOutage
	ch <- descRuns
	ch <- descDeferred
	ch <- descFailing
	ch <- descInboxPending
	ch <- descInboxDead
	ch <- descWaiting
	ch <- descOldestDue
}

// Collect implements prometheus.Collector: it reads the values from the database at each scrape.
func (e *Executor) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descDeferred, prometheus.GaugeValue, float64(e.deferrals.waiting()))
	for name, p := range e.pools {
		value := 0.0
		if p.outage.current() != "" {
			value = 1
		}
		ch <- prometheus.MustNewConstMetric(descOutage, prometheus.GaugeValue, value, name)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	counts, err := query.CountRuns(ctx, e.store)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(descRuns, err)
		return
	}
	for status, n := range counts {
		ch <- prometheus.MustNewConstMetric(descRuns, prometheus.GaugeValue, float64(n), status)
	}

	var pending, dead, waiting, failing int64
	err = e.store.Reader().QueryRowContext(ctx, inboxCounts, int64(inbox.NeverDue)).Scan(&pending, &dead, &waiting, &failing)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(descInboxPending, err)
		return
	}
	ch <- prometheus.MustNewConstMetric(descInboxPending, prometheus.GaugeValue, float64(pending))
	ch <- prometheus.MustNewConstMetric(descInboxDead, prometheus.GaugeValue, float64(dead))
	ch <- prometheus.MustNewConstMetric(descWaiting, prometheus.GaugeValue, float64(waiting))
	ch <- prometheus.MustNewConstMetric(descFailing, prometheus.GaugeValue, float64(failing))

	lags, err := query.ReadLag(ctx, e.store)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(descOldestDue, err)
		return
	}
	for _, l := range lags {
		ch <- prometheus.MustNewConstMetric(descOldestDue, prometheus.GaugeValue, float64(l.DueUS)/1e6, l.Agent)
	}
}

// inboxCounts counts through partial indexes, so that ended inputs do not slow down a scrape.
const inboxCounts = `SELECT
		(
			SELECT count(*)
			FROM inbox INDEXED BY inbox_pending
			WHERE consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL
		),
		(SELECT count(*) FROM inbox INDEXED BY inbox_dead WHERE outcome = 'dead'),
		(
			SELECT count(*)
			FROM inbox i INDEXED BY inbox_pending
			WHERE run IS NULL AND due_us = ? AND ` + inbox.PendingSQL + `
		),
		(SELECT count(*) FROM ` + waits.FailingRunsSQL + `)`
