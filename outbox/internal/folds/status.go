package folds

import (
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Status is how far one known fold has confirmed the node's shipments in its tenants and partitions. Times are in
// microseconds since 1970.
type Status struct {
	Name string
	// SeenUS is the time of the fold's last sync request. It is up to an hour too early if it was read from the
	// database.
	SeenUS       int64
	ConfirmedSeq int64 // no shipment up to this one that the node still has is unconfirmed
	ShipSeq      int64 // the node's last shipment
	OldestUS     int64 // when the oldest unconfirmed shipment was made; 0 if there is none
	// AtRisk means that the oldest unconfirmed shipment is past half of its retention, and a poll could have confirmed
	// it.
	AtRisk bool
	// LostUS is when retention began to delete unconfirmed records; 0 if it has not, or the fold has caught up since.
	LostUS int64
	Keep   time.Duration // retention of shipped records; 0 means forever
	// OverdueUS is since when shipped events have waited for the confirmation of this or any other fold. It is 0 until
	// the node has run for five minutes since then, or for three poll rounds if that is longer.
	OverdueUS int64
}

// RetentionWarning returns one line about the folds that are far behind or have lost records, or "" if there are none.
func RetentionWarning(folds []Status) string {
	format := func(us int64) string { return time.UnixMicro(us).UTC().Format(time.RFC3339) }

	var lines []string
	for _, f := range folds {
		switch {
		case f.LostUS != 0:
			lines = append(lines, fmt.Sprintf("since %s, retention has deleted records that fold %s had not confirmed",
				format(f.LostUS), f.Name))
		case f.AtRisk:
			lines = append(lines, fmt.Sprintf(
				"fold %s has not confirmed records shipped at %s, which stay until it does or space runs out",
				f.Name, format(f.OldestUS)))
		}
	}

	return strings.Join(lines, "; ")
}

// Health returns the RetentionWarning of the last refresh, or why that refresh failed.
func (t *Tracker) Health() string {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.err != nil {
		return "cannot track the confirmations of folds: " + t.err.Error()
	}
	return RetentionWarning(t.statuses)
}

// foldMetrics are the gauges of each known fold.
var foldMetrics = []struct {
	desc  *prometheus.Desc
	value func(f *Status) float64
}{
	{
		foldDesc("confirmed_seq",
			"Ship sequence number up to which the fold has confirmed the records that the node still has."),
		func(f *Status) float64 { return float64(f.ConfirmedSeq) },
	},
	{
		foldDesc("lag_shipments", "Shipments after that number."),
		func(f *Status) float64 { return float64(f.ShipSeq - f.ConfirmedSeq) },
	},
	{
		foldDesc("oldest_unconfirmed_timestamp_seconds",
			"Unix time of the oldest shipment that the fold has not confirmed, or 0 if there is none."),
		func(f *Status) float64 { return float64(f.OldestUS) / 1e6 },
	},
	{
		foldDesc("last_seen_timestamp_seconds", "Unix time of the fold's last sync request."),
		func(f *Status) float64 { return float64(f.SeenUS) / 1e6 },
	},
	{
		foldDesc("overdue", "1 if neither this nor any other fold has confirmed a shipped event in time, otherwise 0."),
		func(f *Status) float64 {
			if f.OverdueUS != 0 {
				return 1
			}
			return 0
		},
	},
	{
		foldDesc("retention_risk",
			"1 if unconfirmed records are past half of their retention, 2 if retention has deleted some, otherwise 0."),
		func(f *Status) float64 {
			switch {
			case f.LostUS != 0:
				return 2
			case f.AtRisk:
				return 1
			}
			return 0
		},
	},
}

func foldDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("postrider_outbox_fold_"+name, help, []string{"fold"}, nil)
}

// Describe implements prometheus.Collector.
func (t *Tracker) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range foldMetrics {
		ch <- m.desc
	}
}

// Collect implements prometheus.Collector. It reports the result of the last refresh.
func (t *Tracker) Collect(ch chan<- prometheus.Metric) {
	t.mu.Lock()
	statuses := t.statuses
	t.mu.Unlock()

	for i := range statuses {
		for _, m := range foldMetrics {
			ch <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, m.value(&statuses[i]), statuses[i].Name)
		}
	}
}
