package fold

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// Wait is a paused run, a workflow with a pending failure, or a call that needs an operator's decision.
type Wait struct {
	Kind              string    // "paused", "pending_failure", "awaiting_approval" or "uncertain"
	Since             time.Time // the time of the event that reported it, by the node's clock
	Tenant, Node, Run string
	Branch            string // with LSN, the key of that event
	LSN               int64

	Reason     string // why the run is paused, or its pending failure; up to 1,024 characters; empty for a call
	Call, Tool string // the call's ID and tool; empty unless it is a call
	NodeStatus string // see NodeInfo.Status
	NodeURL    string // the public URL of the node's console, without a final slash; empty if it has none
	MaybeStale bool   // the fold lacks a later event of the run, which may have ended the wait

	OriginalName string // see Fold.OriginalName
}

// WaitFilter selects waits. The zero value selects all, except those of retired nodes.
type WaitFilter struct {
	Tenant, Kind string
	Node         string // only this node, whether or not it is retired
	Retired      bool   // the retired nodes instead of the others
}

// openWaitsSQL follows FROM, and selects the open waits w that match a WaitFilter in ?1 to ?4.
const openWaitsSQL = `wait w
	CROSS JOIN branch b ON b.id = w.branch
	CROSS JOIN run u ON u.id = b.run
	CROSS JOIN node n ON n.id = u.node
	WHERE w.end_lsn = ` + openEndSQL + `
		AND ?1 IN ('', u.tenant)
		AND ?2 IN ('', w.kind)
		AND iif(?3 = '', EXISTS (SELECT 1 FROM retired x WHERE x.node = n.id) = ?4, n.name = ?3)
		AND ` + onNodeSQL

// onNodeSQL is true if node n still has the run of branch b, which matters if it has lost that run's last events. Otherwise
// the run has expired, its name was used again, or the node has another database now. Naming the wait w keeps SQLite
// from searching the run for branches that have no wait.
const onNodeSQL = `b.gone_us IS NULL
		AND NOT EXISTS (
			SELECT 1
			FROM branch k
			WHERE k.run = b.run AND k.id <> w.branch AND k.known = 1 AND k.parent IS NULL AND k.db = b.db AND k.gen > b.gen
				AND EXISTS (SELECT 1 FROM surviving s WHERE s.branch = k.id)
		)
		AND NOT EXISTS (
			SELECT 1
			FROM presence p
			CROSS JOIN epoch now ON now.node = n.id AND now.db = p.db AND now.epoch = p.epoch
			CROSS JOIN epoch own ON own.node = n.id AND own.db = b.db AND own.epoch = b.epoch
			WHERE p.node = n.name AND now.owner <> own.owner
		)`

// maybeStaleSQL is Wait.MaybeStale, except for gaps. A mark has the type of the event that it replaces, unless the event
// was damaged.
const maybeStaleSQL = `EXISTS (
	WITH RECURSIVE line (id) AS (SELECT w.branch UNION SELECT c.id FROM line CROSS JOIN branch c ON c.parent = line.id)
	SELECT 1
	FROM line
	CROSS JOIN visible v ON v.branch = line.id
	WHERE EXISTS (
			SELECT 1
			FROM hole o
			WHERE o.branch = v.branch AND o.hi > max(v.lo, w.lsn) AND o.lo <= coalesce(v.undone, o.lo)
		)
		OR EXISTS (
			SELECT 1
			FROM record r
			WHERE r.branch = v.branch AND r.mark = 1 AND r.shown = 1 AND r.lsn > max(v.lo, w.lsn) AND r.lsn <= v.hi
				AND substr(iif(json_valid(CAST(r.data AS TEXT)), CAST(r.data AS TEXT), 'null') ->> '$.type', 1, 10)
					IN ('', 'postrider.')
		))`

// waitingSQL takes a WaitFilter, the position to start after, and the limit.
const waitingSQL = `
	SELECT
		w.kind, w.since_us, u.tenant, n.name, u.name, b.ulid, w.lsn, w.call, w.detail, ` + originalNameSQL + `,
		` + maybeStaleSQL + `,
		coalesce((SELECT d.run FROM doubt d WHERE d.run = u.id), 0)
	FROM ` + openWaitsSQL + `
		AND w.since_us >= ?5
		AND (w.since_us, n.name, b.ulid, w.lsn) > (?5, ?6, ?7, ?8)
	ORDER BY w.since_us, n.name, b.ulid, w.lsn
	LIMIT ?9`

const countWaitingSQL = "SELECT w.kind, count(*) FROM " + openWaitsSQL + " GROUP BY w.kind"

// Waiting returns up to limit runs and calls that wait for an operator, oldest first. They follow the visible
// events, and stay when retention has deleted those. after is nil, or the last wait of the previous page, of which only
// Since, Node, Branch and LSN are needed.
func (f *Fold) Waiting(ctx context.Context, q WaitFilter, after *Wait, limit int) (list []Wait, err error) {
	args := append(q.args(), int64(math.MinInt64), "", "", 0, max(limit, 1))
	if after != nil {
		args = append(q.args(), after.Since.UnixMicro(), after.Node, after.Branch, after.LSN, max(limit, 1))
	}

	err = f.snapshot(ctx, func(tx *sql.Tx) error {
		queued := map[int64][]int{} // for each run that is queued for a gap check, its indexes in list
		err := sqlite.EachRow(ctx, tx, "read a page", waitingSQL, args, func(rows *sql.Rows) error {
			var w Wait
			var run int64
			err := rows.Scan(&w.Kind, (*storedTime)(&w.Since), &w.Tenant, &w.Node, &w.Run, &w.Branch, &w.LSN,
				&w.Call, &w.Reason, &w.OriginalName, &w.MaybeStale, &run)
			w.OriginalName = record.OriginalName(w.Run, w.OriginalName)
			if run != 0 {
				queued[run] = append(queued[run], len(list))
			}
			if w.Call != "" {
				w.Tool = w.Reason
				w.Reason = ""
			}

			list = append(list, w)
			return err
		})
		if err != nil {
			return err
		}

		if err := markWaitsBeforeGaps(ctx, tx, list, queued); err != nil {
			return err
		}
		return f.describeNodes(ctx, tx, list)
	})
	if err != nil {
		return nil, fmt.Errorf("list what is waiting: %w", err)
	}
	return list, nil
}

func (q WaitFilter) args() []any { return []any{q.Tenant, q.Kind, q.Node, bit(q.Retired)} }

// markWaitsBeforeGaps sets MaybeStale for the waits that a gap or a missing tail follows.
func markWaitsBeforeGaps(ctx context.Context, tx *sql.Tx, page []Wait, queued map[int64][]int) error {
	for run, indexes := range queued {
		gaps, err := (&gapCheck{run: run}).findings(ctx, tx)
		if err != nil {
			return err
		}

		for _, i := range indexes {
			w := &page[i]
			w.MaybeStale = w.MaybeStale || slices.ContainsFunc(gaps, func(g Finding) bool { return g.Missing > w.LSN })
		}
	}
	return nil
}

// describeNodes sets NodeStatus and NodeURL.
func (f *Fold) describeNodes(ctx context.Context, tx *sql.Tx, page []Wait) error {
	subscribed, err := f.isSubscribed(ctx, tx)
	if err != nil {
		return err
	}

	known := map[string]*NodeInfo{}
	for i := range page {
		w := &page[i]
		if known[w.Node] == nil {
			nodes, err := readNodes(ctx, tx, subscribed, NodeFilter{Name: w.Node}, "", 1)
			if err != nil {
				return err
			}
			known[w.Node] = &nodes[0] // the same snapshot had the node
		}
		w.NodeStatus, w.NodeURL = known[w.Node].Status, known[w.Node].URL
	}
	return nil
}

// runWaitsSQL selects the open waits of the runs in the array ?1, with their indexes.
const runWaitsSQL = `
	SELECT j.key, w.kind, w.detail
	FROM json_each(?1) j
	CROSS JOIN branch b ON b.run = j.value
	CROSS JOIN wait w ON w.branch = b.id AND w.end_lsn = ` + openEndSQL + `
	CROSS JOIN run u ON u.id = b.run
	CROSS JOIN node n ON n.id = u.node
	WHERE w.kind <> 'paused' AND ` + onNodeSQL + `
	ORDER BY j.key, w.lsn`

// addWaitsFor sets RunInfo.WaitsFor for the runs with these row IDs.
func addWaitsFor(ctx context.Context, tx *sql.Tx, list []RunInfo, ids []int64) error {
	array, _ := json.Marshal(append([]int64{}, ids...)) // numbers always marshal
	items := make([][]string, len(list))
	err := sqlite.EachRow(ctx, tx, "read the waits of a page", runWaitsSQL, []any{string(array)}, func(rows *sql.Rows) error {
		var i int
		var kind, detail string
		err := rows.Scan(&i, &kind, &detail)
		if kind == "pending_failure" {
			list[i].PendingFailure = detail
		} else {
			items[i] = append(items[i], journal.DescribeCall(kind, detail))
		}
		return err
	})

	for i := range list {
		list[i].WaitsFor = journal.JoinWaits(items[i])
	}
	return err
}

// CountWaiting returns how many waits of each Wait.Kind the zero WaitFilter selects.
func (f *Fold) CountWaiting(ctx context.Context) (map[string]int64, error) {
	counts := map[string]int64{"paused": 0, "awaiting_approval": 0, "uncertain": 0, "pending_failure": 0}
	found, err := sqlite.ByName[int64](ctx, f.store, "count what is waiting", countWaitingSQL, WaitFilter{}.args()...)
	maps.Copy(counts, found)
	return counts, err
}

// waitingCollector counts the open waits at each scrape.
type waitingCollector struct{ f *Fold }

var waitingDesc = prometheus.NewDesc("postrider_fold_waiting",
	"Paused runs, pending failures, and calls that await approval or are uncertain, on the nodes that are not retired.",
	[]string{"kind"}, nil)

const scrapeTimeout = 5 * time.Second

func (waitingCollector) Describe(ch chan<- *prometheus.Desc) { ch <- waitingDesc }

func (c waitingCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()

	counts, err := c.f.CountWaiting(ctx)
	if err != nil {
		ch <- prometheus.NewInvalidMetric(waitingDesc, err)
		return
	}
	for kind, n := range counts {
		ch <- prometheus.MustNewConstMetric(waitingDesc, prometheus.GaugeValue, float64(n), kind)
	}
}
