package node

import (
	"context"
	"database/sql"
	"flag"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/executor"
	"postrider/executor/runner"
	"postrider/fold"
	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

var scale = flag.Int("scale", 2000, "number of records in TestScale's database; 5000000 need 6 GB")

// harmless matches scans whose cost does not grow with the file: of tables with one row per flag, fold or process, of a query's
// few intermediate rows, and of partial indexes that hold only the wanted rows.
var harmless = regexp.MustCompile(`^SCAN ((agent|route|fold|json_each|schedule|writer|pragma_\w+|relay_lease|sqlite_sequence)\b|` +
	`(CONSTANT ROW|w|t|g|\(subquery-\d+\))$|` +
	`\w+ USING (COVERING )?INDEX (run_running|run_unhosted|call_unfinished)$)`)

// A node starts, accepts inputs, takes steps and ships records, and a fold applies some of them. TestScale checks the query
// plan of every statement that they prepared: none may scan a table or sort.
func TestScale(t *testing.T) {
	t.Parallel()
	var written, folded statements
	runs := min(1000, *scale/100)
	n := benchtest.Backlog(t, runs, *scale, sqlite.Options{BeforeStatement: written.add})
	o := echoOptions(t)
	o.Broker = startBroker(t)
	id, err := sqlite.ReadNode(t.Context(), n.Store)
	benchtest.Must(t, err)
	r := newRelay(&database{store: n.Store, id: id}, &o, receiveOnceRegistered(n.Store), nil, &httpServer{metrics: prometheus.NewRegistry()})
	all := func() []string { return append(n.Store.Queries(), written.list()...) }
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Store: sqlite.Options{Create: true, BeforeStatement: folded.add}})
	benchtest.Must(t, err)
	defer f.Close()
	items, err := n.Box.Drain(t.Context(), "", &outbox.Cursor{}, 32)
	benchtest.Must(t, err)
	var arrived []fold.Arrived
	for _, it := range slices.Backward(append(items, items...)) { // with gaps and duplicates
		arrived = append(arrived, fold.Arrived{Record: it.Record})
	}
	_, err = f.Apply(t.Context(), arrived)
	benchtest.Must(t, err)
	checkPlans(t, f.Reader(), folded.list())
	benchtest.Must(t, bench.RunWithBackground(t.Context(), r.Run, func(context.Context) error {
		benchtest.StepRate(t, n, bench.Step, runs, 2*runs)
		for _, part := range []string{"INSERT INTO inbox", "INSERT INTO checkpoint", "FROM walk", "INSERT INTO ship_log", "FROM unreceipted"} {
			testkit.Eventually(t, "a statement has "+part, func() bool { return strings.Contains(strings.Join(all(), "\n"), part) })
		}
		return nil
	}))
	checkPlans(t, n.Store.Reader(), all())
}

// The same holds for the statements that commit, start and finish a call, and consume its result.
func TestCallQueryPlans(t *testing.T) {
	t.Parallel()
	var written statements
	store := testkit.NewStore(t, sqlite.Options{BeforeStatement: written.add})
	o := payerOptions(t, &countingTool{})
	r := runner.New(store, o.Tools, runner.Options{})
	e := executor.New(store, "n1", o.Agents, executor.Options{Calls: r})
	must(t, e.Register(t.Context()))
	_, err := executor.Submit(t.Context(), store, executor.Input{Tenant: "default", Agent: "a", Type: "pay", Data: []byte("1")})
	must(t, err)
	start(t, e.Run)
	start(t, r.Run)
	testkit.Eventually(t, "the step that consumes the result", func() bool {
		var steps int
		must(t, store.Reader().QueryRow("SELECT count(*) FROM checkpoint WHERE step = 2").Scan(&steps))
		return steps == 1
	})
	checkPlans(t, store.Reader(), append(store.Queries(), written.list()...))
}

type statements struct{ seen sync.Map }

func (s *statements) add(q string) error { s.seen.LoadOrStore(q, nil); return nil }

func (s *statements) list() (all []string) {
	for q := range s.seen.Range {
		all = append(all, q.(string))
	}
	return all
}

func checkPlans(t *testing.T, db *sql.DB, queries []string) {
	t.Helper()
	for _, q := range queries {
		if strings.HasPrefix(q, "WITH RECURSIVE connected ") { // groups the few epochs of one node, when it has a new one
			continue
		}
		if strings.HasPrefix(q, "WITH RECURSIVE queues ") { // one lookup per run with pending inputs, in at most 1% of the time
			continue
		}
		if strings.Contains(q, "d.reason = 'expired' AND d.last_us >=") { // once per start; each scrape reads as much
			continue
		}
		if strings.HasSuffix(q, "WHERE b.id = run.live) = 'continue'") { // likewise, over the runs that have a wake time
			continue
		}
		// These steps read only the entries of one transaction. The query's other steps are still checked.
		intermediate := regexp.MustCompile(`^(SCAN (entry|e)|USE TEMP B-TREE FOR ORDER BY|SEARCH w USING AUTOMATIC .*)$`)
		ofOneTransaction := strings.Contains(q, "WITH entry AS MATERIALIZED (")

		rows, err := db.Query("EXPLAIN QUERY PLAN "+q, slices.Repeat([]any{2}, 30)...)
		benchtest.Must(t, err)
		for rows.Next() {
			var step string
			benchtest.Must(t, rows.Scan(new(int), new(int), new(int), &step))
			if strings.HasPrefix(q, "WITH RECURSIVE base ") && (step == "SCAN b" || step == "SCAN base") {
				continue // the query's intermediate rows: the checkpoints that one state is built from
			}
			if ofOneTransaction && intermediate.MatchString(step) {
				continue
			}
			if strings.HasPrefix(step, "SCAN ") && !harmless.MatchString(step) || strings.Contains(step, "TEMP B-TREE") || strings.Contains(step, "AUTOMATIC") {
				t.Errorf("query plan has %s for:\n%s", step, q)
			}
		}
		benchtest.Must(t, rows.Err())
	}
	t.Logf("%d statements", len(queries))
}
