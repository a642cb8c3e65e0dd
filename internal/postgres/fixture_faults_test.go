//go:build faults

package postgres

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/test/pgtest"
	"postrider/internal/test/testkit"
)

// server is shared by the tests that do not stop it.
var server *pgtest.Server

func TestMain(m *testing.M) {
	var err error
	if server, err = pgtest.New("fsync=off"); err == nil {
		code := m.Run()
		if err = server.Close(); err == nil && code == 0 {
			err = goleak.Find()
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// running is a sink with short intervals.
type running struct {
	*Sink
	t        *testing.T
	logs     testkit.Log
	registry *prometheus.Registry
	stop     func()
}

func start(t *testing.T, f *fold.Fold, o Options, change ...func(*Sink)) *running {
	t.Helper()
	r := &running{t: t, registry: prometheus.NewRegistry()}
	o.Logger, o.Metrics = r.logs.Logger(), r.registry
	var err error
	r.Sink, err = New(f, o)
	must(t, err)
	r.timing = timing{5 * time.Millisecond, 50 * time.Millisecond, 10 * time.Millisecond, testkit.Timeout, retry.Backoff{Min: 10 * time.Millisecond, Max: 200 * time.Millisecond}}
	for _, c := range change {
		c(r.Sink)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := r.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	r.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(func() {
		if r.stop(); t.Failed() {
			t.Logf("log of fold %s:\n%s", f.Name(), &r.logs)
		}
	})
	return r
}

func (r *running) health() string {
	r.t.Helper()
	degraded, err := r.Health(r.t.Context())
	must(r.t, err)
	return degraded
}

func (r *running) awaitDegraded(want string) {
	r.t.Helper()
	testkit.Eventually(r.t, "the sink reports "+want, func() bool { return strings.Contains(r.health(), want) })
}

// awaitWritten waits until the fold knows that PostgreSQL has everything.
func (r *running) awaitWritten() *running {
	r.t.Helper()
	testkit.Eventually(r.t, "the sink has no backlog", func() bool { return r.metric("up") == 1 && r.metric("pending_changes") == 0 })
	return r
}

// awaitHealthy is awaitWritten for a sink that has nothing to report.
func (r *running) awaitHealthy() *running {
	r.t.Helper()
	testkit.Eventually(r.t, "the sink is healthy", func() bool { return r.awaitWritten().health() == "" })
	return r
}

func (r *running) metric(name string) float64 {
	r.t.Helper()
	families, err := r.registry.Gather()
	must(r.t, err)
	for _, f := range families {
		if f.GetName() == "postrider_postgres_"+name {
			return f.GetMetric()[0].GetCounter().GetValue() + f.GetMetric()[0].GetGauge().GetValue()
		}
	}
	r.t.Fatalf("there is no metric %s", name)
	return 0
}

func (r *running) wantMetric(name string, want float64) {
	r.t.Helper()
	if got := r.metric(name); got != want {
		r.t.Errorf("metric %s is %v, want %v", name, got, want)
	}
}

// events returns a range of events of one branch.
func events(run, branch string, from, to int64) (list []record.Record) {
	for lsn := from; lsn <= to; lsn++ {
		list = append(list, event(run, branch, lsn))
	}
	return list
}

// rewind returns the event that opens branch B after an LSN of branch A.
func rewind(run string, fork int64) record.Record {
	r := event(run, "B", fork+1)
	opened := record.BranchOpened{Parent: event(run, "A", 1).Key.Branch, ForkStep: fork, ForkLSN: fork, Reason: "rewind"}
	r.Type, r.Data = record.TypeBranchOpened, opened.AppendData(nil)
	return r
}

func mark(r record.Record) record.Record { return r.Mark(record.Dead{Attempts: 3, Reason: "poison"}) }

// runIn returns the name of a run in a partition.
func runIn(tenant string, partition int) string {
	for i := 0; ; i++ {
		if run := fmt.Sprintf("p%d-%d", partition, i); record.Partition(tenant, run) == partition {
			return run
		}
	}
}

func prune(t *testing.T, f *fold.Fold, want int64) {
	t.Helper()
	if n, err := f.Prune(t.Context(), 0); err != nil || n != want {
		t.Fatalf("pruned %d events, want %d: %v", n, want, err)
	}
}

// history lists the rows of a run, such as "A1 A2* B3". A star follows a mark.
func history(db *pgtest.Database, run string) string {
	rows, err := db.TryRows(`SELECT right(branch, 1) || lsn || CASE type WHEN 'postrider.record.dead' THEN '*' ELSE '' END
		FROM postrider.events WHERE run = '` + run + `' ORDER BY lsn, branch`)
	if err != nil {
		return err.Error()
	}
	return strings.Join(rows, " ")
}

func wantHistory(t *testing.T, db *pgtest.Database, run, want string) {
	t.Helper()
	if got := history(db, run); got != want {
		t.Errorf("PostgreSQL has %q of run %s, want %q", got, run, want)
	}
}

func awaitHistory(t *testing.T, db *pgtest.Database, run, want string) {
	t.Helper()
	testkit.Eventually(t, "PostgreSQL has "+want+" of run "+run, func() bool { return history(db, run) == want })
}

func wantRows(t *testing.T, db *pgtest.Database, query string, want ...string) {
	t.Helper()
	if got := db.Rows(t, query); !slices.Equal(got, want) {
		t.Errorf("%s\ngot  %.300q\nwant %.300q", query, got, want)
	}
}

func awaitRows(t *testing.T, db *pgtest.Database, query string, want ...string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint(query, " returns ", want), func() bool {
		got, err := db.TryRows(query)
		return err == nil && slices.Equal(got, want)
	})
}

// wantView compares all columns of the table with the fold's view events.
func wantView(t *testing.T, db *pgtest.Database, f *fold.Fold) {
	t.Helper()
	rows, err := f.Reader().QueryContext(t.Context(), `SELECT concat_ws('|', tenant, node, '=' || database, run, branch, lsn, step, type, '=' || subject, time, '=' || correlation, data)
		FROM events ORDER BY run, branch, lsn`)
	must(t, err)
	defer rows.Close()
	var want []string
	for rows.Next() {
		want = append(want, "")
		must(t, rows.Scan(&want[len(want)-1]))
	}
	if must(t, rows.Err()); len(want) == 0 {
		t.Fatal("the view is empty")
	}
	got := db.Rows(t, `SELECT tenant, node, '=' || database, run, branch, lsn, step, type, '=' || subject, to_char(time, 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
		'=' || correlation, data FROM postrider.events ORDER BY run, branch, lsn`)
	if !slices.Equal(got, want) {
		t.Errorf("PostgreSQL has %d rows and the view has %d, or they differ:\n%q\n%q", len(got), len(want), got[:min(len(got), 5)], want[:min(len(want), 5)])
	}
}

// wantComparison ignores the address and the list of differences.
func wantComparison(t *testing.T, f *fold.Fold, db *pgtest.Database, want Comparison) *Comparison {
	t.Helper()
	got, err := Verify(t.Context(), f, db.URL)
	must(t, err)
	if want.Address, want.Differences = got.Address, got.Differences; fmt.Sprint(*got) != fmt.Sprint(want) {
		t.Errorf("Verify:\ngot  %+v\nwant %+v", *got, want)
	}
	return got
}

// applyHeads applies a message in which the node n1 lists the branch A of some runs, in each partition.
func applyHeads(t *testing.T, f *fold.Fold, h control.Heads, runs ...string) {
	t.Helper()
	h.Node, h.DB = "n1", record.DatabaseID("n1")
	for p := range record.Partitions {
		h.Runs = nil
		for _, run := range runs {
			if record.Partition("acme", run) == p {
				branch := event(run, "A", 1).Key.Branch
				h.Runs = append(h.Runs, control.Head{Run: run, Branch: branch, Gen: 1, Epoch: 1, Live: true, EventLSN: 1})
			}
		}

		topic := fmt.Sprintf("postrider/v1/acme/heads/%d/n1", p)
		result, err := f.Apply(t.Context(), []fold.Arrived{fold.Arrive(record.Topics{}, topic, h.Append(nil))})
		if err != nil || result.Malformed > 0 {
			t.Fatalf("apply heads: %+v, %v", result, err)
		}
	}
}
