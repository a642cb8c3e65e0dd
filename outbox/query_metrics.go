package outbox

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	descPending = prometheus.NewDesc("postrider_outbox_pending_records",
		"Records waiting for the broker's confirmation.", []string{"tenant"}, nil)
	descOldest = prometheus.NewDesc("postrider_outbox_oldest_pending_timestamp_seconds",
		"Unix time at which the oldest pending record was stored, or 0 if none is pending.", []string{"tenant"}, nil)
	descBytes = prometheus.NewDesc("postrider_outbox_pending_bytes",
		"Size of the pending records' contents.", nil, nil)
	descDevicePending = prometheus.NewDesc("postrider_outbox_pending_device_messages",
		"Pending records that are queued for the device broker.", nil, nil)
	descDead = prometheus.NewDesc("postrider_outbox_dead_records",
		"Dead letters in the outbox.", nil, nil)
	descWithheld = prometheus.NewDesc("postrider_outbox_withheld_records",
		"Records withheld from shipping by a rewind.", nil, nil)
	descExpired = prometheus.NewDesc("postrider_outbox_expired_records",
		"Records that expired before they were sent.", nil, nil)
	descUnreceipted = prometheus.NewDesc("postrider_outbox_unreceipted_records",
		"Commands that have awaited a receipt for longer than the receipt timeout.", nil, nil)
	descDamaged = prometheus.NewDesc("postrider_damaged_branches",
		"Branches with a damaged record, or whose run cannot take a step because the database is damaged.", nil, nil)
)

// With those of Summary, these queries give the metrics the values of Stats without reading the branches that are fully
// shipped.
const (
	// The tenants that have a run. The query skips from one to the next in the index of names.
	tenantsSQL = `WITH RECURSIVE tenants (name) AS (
			SELECT min(tenant)
			FROM main.run
			UNION ALL
			SELECT (SELECT min(tenant) FROM main.run WHERE tenant > t.name)
			FROM tenants t
			WHERE t.name IS NOT NULL
		)
		SELECT name
		FROM tenants t
		WHERE name IS NOT NULL`

	withheldBranchesSQL = branchCountsSQL + "INDEXED BY branch_withheld WHERE exportable < head_lsn GROUP BY tenant"
	listedWithheldSQL   = withheldCountsSQL + "json_each(?) j CROSS JOIN outbox o ON o.id = j.value" + withheldFilterSQL
)

// gaugesByTenant is like statsByTenant, except that Shipped is meaningless.
func (o *Outbox) gaugesByTenant(ctx context.Context) (map[string]Stats, error) {
	return o.count(ctx, []counter{
		{operation: "list tenants", query: tenantsSQL, add: func(*Stats, [4]int64) {}},
		{operation: "count pending records", query: backlogCountsSQL, add: addBranches},
		{
			operation: "count withheld records",
			query:     withheldBranchesSQL,
			add:       func(s *Stats, n [4]int64) { s.Withheld = n[3] },
		},
		skippedMessagesCounter,
		pendingMessagesCounter,
		abandonedMessagesCounter,
		deadCounter,
		overdueCounter,
		{
			operation:    "count withheld hand-overs",
			query:        listedWithheldSQL,
			argument:     o.withheld.ids,
			add:          addWithheld,
			readsRecords: true,
		},
	})
}

// Describe implements prometheus.Collector.
func (o *Outbox) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descPending, descOldest, descBytes, descDead, descWithheld, descExpired, descUnreceipted, descDamaged,
		descDevicePending,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It reads the values from the database on each scrape.
func (o *Outbox) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	if damage, err := o.Damaged(ctx); err != nil {
		ch <- prometheus.NewInvalidMetric(descDamaged, err)
	} else {
		branches := map[string]bool{}
		for _, d := range damage {
			branches[d.Branch] = true // damaged tables count as one branch, so that the gauge is not 0
		}
		ch <- prometheus.MustNewConstMetric(descDamaged, prometheus.GaugeValue, float64(len(branches)))
	}

	all, err := o.gaugesByTenant(ctx)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(descPending, err)
		return
	}

	for tenant, s := range all {
		ch <- prometheus.MustNewConstMetric(descPending, prometheus.GaugeValue, float64(s.Pending), tenant)
		ch <- prometheus.MustNewConstMetric(descOldest, prometheus.GaugeValue, float64(s.OldestUS)/1e6, tenant)
	}

	sum := total(all, "")
	ch <- prometheus.MustNewConstMetric(descBytes, prometheus.GaugeValue, float64(sum.PendingBytes))
	ch <- prometheus.MustNewConstMetric(descDevicePending, prometheus.GaugeValue, float64(sum.DevicePending))
	ch <- prometheus.MustNewConstMetric(descDead, prometheus.GaugeValue, float64(sum.Dead))
	ch <- prometheus.MustNewConstMetric(descWithheld, prometheus.GaugeValue, float64(sum.Withheld))
	ch <- prometheus.MustNewConstMetric(descExpired, prometheus.GaugeValue, float64(sum.Expired))
	ch <- prometheus.MustNewConstMetric(descUnreceipted, prometheus.GaugeValue, float64(sum.Unreceipted))
}
