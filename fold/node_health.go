package fold

import (
	"context"
	"database/sql"
	"encoding/json"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// NodeHealth is the last report of a node that has problems.
type NodeHealth struct {
	Status   string        // that of the first problem
	Since    time.Time     // when the fold learned of that status
	Problems []NodeProblem // at least one, the most severe first
}

// NodeProblem is a readiness check of a node that does not pass.
type NodeProblem struct {
	Check  string `json:"check"`
	Status string `json:"status"` // "degraded", "failing", or "refusing" if the node accepts no inputs
	Reason string `json:"reason"` // one line of text from the node; may be empty
}

// storeHealth stores the problems in a node's state. Only an online state clears them, because a will has none whatever
// the node's health was. An unchanged report writes no page.
func storeHealth(ctx context.Context, tx *sqlite.Tx, node int64, m *control.Birth) (err error) {
	if len(m.Problems) == 0 {
		if m.Online {
			_, _, err = tx.Exec(ctx, "DELETE FROM health WHERE node = ?", node)
		}
		return err
	}

	problems, err := json.Marshal(m.Problems)
	if err != nil {
		return err
	}
	_, _, err = tx.Exec(ctx, `
		INSERT INTO health (node, severity, since_us, problems)
		VALUES (?1, ?2, ?3, ?4)
		ON CONFLICT DO UPDATE SET severity = ?2, since_us = iif(severity = ?2, since_us, ?3), problems = ?4
		WHERE problems <> ?4`,
		node, int64(control.Severity(m.Problems[0].Status)), tx.NowUS, string(problems))
	return err
}

// decodeHealth converts the columns of table health. It returns nil if they are NULL.
func decodeHealth(since time.Time, problems []byte) *NodeHealth {
	h := NodeHealth{Since: since}
	if problems == nil || json.Unmarshal(problems, &h.Problems) != nil || len(h.Problems) == 0 {
		return nil
	}

	h.Status = h.Problems[0].Status
	return &h
}

// maxProblemSeries bounds the series of postrider_fold_node_problem when a fault affects a whole fleet.
const maxProblemSeries = 1000

var (
	unhealthyDesc = prometheus.NewDesc("postrider_fold_unhealthy_nodes",
		"Nodes that are not retired and last reported a problem, by their most severe status.", []string{"status"}, nil)
	problemDesc = prometheus.NewDesc("postrider_fold_node_problem",
		"1 for each readiness check that does not pass on such a node.", []string{"node", "check", "status"}, nil)
)

// healthCollector reads the nodes' problems at each scrape.
type healthCollector struct{ f *Fold }

func (healthCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- unhealthyDesc
	ch <- problemDesc
}

func (c healthCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()

	nodesBySeverity, series := map[int]float64{}, 0
	err := sqlite.EachRow(ctx, c.f.store.Reader(), "list unhealthy nodes", `
		SELECT n.name, h.severity, h.problems
		FROM health h
		CROSS JOIN node n ON n.id = h.node
		WHERE h.node NOT IN (SELECT node FROM retired)
		ORDER BY h.severity DESC, h.since_us, h.node`,
		nil, func(rows *sql.Rows) error {
			var node string
			var severity int
			var encoded []byte
			if err := rows.Scan(&node, &severity, &encoded); err != nil {
				return err
			}
			if nodesBySeverity[severity]++; series == maxProblemSeries {
				return nil
			}

			var problems []NodeProblem
			err := json.Unmarshal(encoded, &problems)
			for _, p := range problems[:min(len(problems), maxProblemSeries-series)] {
				ch <- prometheus.MustNewConstMetric(problemDesc, prometheus.GaugeValue, 1, node, p.Check, p.Status)
				series++
			}
			return err
		})
	if err != nil {
		ch <- prometheus.NewInvalidMetric(unhealthyDesc, err)
		return
	}

	for _, status := range []string{control.Degraded, control.Failing, control.Refusing} {
		nodes := nodesBySeverity[control.Severity(status)]
		ch <- prometheus.MustNewConstMetric(unhealthyDesc, prometheus.GaugeValue, nodes, status)
	}
}
