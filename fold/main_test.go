package fold

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testsize"
)

// rapidChecks is the number of cases per property test.
var rapidChecks = testsize.Full(4, 100)

func TestMain(m *testing.M) {
	// Set before the flags are parsed, so that the command line overrides them; -rapid.seed=0 picks a random seed.
	if err := errors.Join(flag.Set("rapid.checks", strconv.Itoa(rapidChecks)), flag.Set("rapid.seed", "1")); err != nil {
		panic(err)
	}
	if err := createEmptyDatabase(); err != nil {
		panic(err)
	}
	leaktest.Main(m)
}

// emptyDatabase is copied by tests with many cases, which is cheaper than creating the schema for every case.
var emptyDatabase []byte

func createEmptyDatabase() error {
	dir, err := os.MkdirTemp("", "fold")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	path := dir + "/fold.db"
	f, err := Open(context.Background(), path, Options{Store: sqlite.Options{Create: true}})
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}

	emptyDatabase, err = os.ReadFile(path)
	return err
}

// openAt opens or creates the fold database at path; the caller closes it.
func openAt(t testing.TB, path string, o Options) *Fold {
	t.Helper()
	o.Store.Create = true
	f, err := Open(t.Context(), path, o)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func openNew(t testing.TB, o Options) *Fold {
	t.Helper()
	return openUntilCleanup(t, t.TempDir()+"/fold.db", o)
}

func openUntilCleanup(t testing.TB, path string, o Options) *Fold {
	t.Helper()
	f := openAt(t, path, o)
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

// openEmptyCopy is a cheaper openNew for tests that depend on neither the fold's name nor its age.
func openEmptyCopy(t testing.TB) *Fold {
	t.Helper()
	path := t.TempDir() + "/fold.db"
	if err := os.WriteFile(path, emptyDatabase, 0o600); err != nil {
		t.Fatal(err)
	}
	return openUntilCleanup(t, path, Options{})
}

func apply(t testing.TB, f *Fold, records ...record.Record) Result {
	t.Helper()
	res, err := f.Apply(context.Background(), arrived(records))
	if err != nil {
		t.Fatal(err)
	}
	if sum := res.Stored + res.Duplicates + res.Conflicts + res.Marks + res.Malformed; sum != len(records) {
		t.Fatalf("%+v adds up to %d of %d records", res, sum, len(records))
	}
	return res
}

func arrived(records []record.Record) []Arrived {
	list := make([]Arrived, len(records))
	for i, r := range records {
		list[i].Record = r
	}
	return list
}

func verify(t testing.TB, f *Fold) *Verification {
	t.Helper()
	v, err := f.Verify(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// show formats a run as "branch lastLSN: branch.lsn branch.lsn …", abbreviating each branch to its last character.
func show(t testing.TB, f *Fold, run string) string {
	t.Helper()
	s, err := f.Show(context.Background(), "acme", run, "")
	if err != nil {
		t.Fatal(err)
	}
	return s.short()
}

func (s *Shown) short() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %d:", short(s.Branch), s.LSN)
	for _, r := range s.Records {
		fmt.Fprintf(&b, " %s.%d", short(r.Branch), r.LSN)
	}
	return b.String()
}

func short(ulid string) string { return ulid[max(len(ulid)-1, 0):] }

// ulid returns a branch ULID that ends in letter, so that branches sort in the order of their letters.
func ulid(letter string) string { return "01" + strings.Repeat("0", 23) + letter }

// ev returns an event of run r1 on branch letter. Its generation and epoch are 1 unless change modifies them.
func ev(letter string, lsn, prev int64, change ...func(*record.Record)) record.Record {
	r := record.Record{
		Node: "n1", Key: record.BranchKey{Tenant: "acme", Run: "r1", Branch: ulid(letter)}, LSN: lsn, PrevLSN: prev,
		Gen: 1, Epoch: 1, Step: lsn, Kind: record.Event, Type: "counted", Data: fmt.Appendf(nil, `{"n": %d}`, lsn),
		Occurred: 1e15 + lsn, Recorded: 1e15 + lsn,
	}
	if lsn == 1 {
		r.Type = record.TypeRunStarted
	}
	for _, c := range change {
		c(&r)
	}
	return r
}

func gen(gen, epoch int64) func(*record.Record) {
	return func(r *record.Record) { r.Gen, r.Epoch = gen, epoch }
}

func data(s string) func(*record.Record) { return func(r *record.Record) { r.Data = []byte(s) } }

func run(name string) func(*record.Record) { return func(r *record.Record) { r.Key.Run = name } }

// opened returns the branch.opened event of a branch that forks from parent at LSN fork. prev is the last event before it.
func opened(letter, parent string, fork, prev int64, change ...func(*record.Record)) record.Record {
	r := ev(letter, fork+1, prev, change...)
	o := record.BranchOpened{Parent: ulid(parent), ForkStep: fork, ForkLSN: fork, Reason: "rewind"}
	r.Type, r.Data = record.TypeBranchOpened, o.AppendData(nil)
	return r
}

func mark(r record.Record, reason string) record.Record {
	return r.Mark(record.Dead{Attempts: 3, Reason: reason})
}

// metric returns the value of a counter or gauge.
func metric(t testing.TB, reg prometheus.Gatherer, name string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			m := f.GetMetric()[0]
			return m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}

var errDiskFull = fmt.Errorf("no space left")

// failOn returns store options that make every statement containing text fail while on returns true.
func failOn(text string, on func() bool) sqlite.Options {
	return sqlite.Options{BeforeStatement: func(query string) error {
		if on() && strings.Contains(query, text) {
			return errDiskFull
		}
		return nil
	}}
}
