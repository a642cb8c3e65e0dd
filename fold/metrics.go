package fold

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	records, duplicates, conflicts, malformed prometheus.Counter
	pruned                                    prometheus.Counter
	connected, sharedNames, lostRanges        prometheus.Gauge
	silentNodes, incompleteRuns, undelivered  prometheus.Gauge
	fallingBehind                             prometheus.Gauge
	stored                                    atomic.Int64 // the value of records
}

// Stored returns the number of events and marks that Apply has stored since the database was opened.
func (f *Fold) Stored() int64 { return f.metrics.stored.Load() }

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "postrider_fold_" + name, Help: help})
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: "postrider_fold_" + name, Help: help})
	}

	m := &metrics{
		records:    counter("records_total", "Records stored under a new key."),
		duplicates: counter("duplicates_total", "Redelivered records that were already stored."),
		conflicts:  counter("conflicts_total", "Records whose key was already stored with different content."),
		malformed: counter("malformed_total",
			"Messages that were not a valid event or control message for their topic."),
		pruned:         counter("pruned_events_total", "Events that retention has deleted."),
		connected:      gauge("connected", "1 while the fold is subscribed at the broker, otherwise 0."),
		sharedNames:    gauge("shared_node_names", "Node names that more than one database has used."),
		silentNodes:    gauge("silent_nodes", "Nodes that did not answer the fold's probes while they were online."),
		incompleteRuns: gauge("incomplete_runs", "Runs whose missing events have not been repaired in time."),
		lostRanges:     gauge("lost_ranges", "Ranges of permanently lost events that no operator has accepted."),
		fallingBehind: gauge("falling_behind",
			"1 while messages keep arriving faster than the fold stores them, otherwise 0."),
		undelivered: gauge("undelivered_events",
			"Events for which the fold has only a mark, because the broker does not deliver them."),
	}

	if reg == nil {
		return m, nil
	}

	collectors := []prometheus.Collector{
		m.records, m.duplicates, m.conflicts, m.malformed, m.pruned,
		m.connected, m.sharedNames, m.silentNodes, m.incompleteRuns, m.undelivered, m.lostRanges, m.fallingBehind,
	}
	for _, c := range collectors {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *metrics) count(r Result) {
	m.records.Add(float64(r.Stored))
	m.stored.Add(int64(r.Stored))
	m.duplicates.Add(float64(r.Duplicates))
	m.conflicts.Add(float64(r.Conflicts))
	m.malformed.Add(float64(r.Malformed))
}
