package demo

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// smallDemo returns options for a demo that takes about a second.
func smallDemo(t testing.TB, out io.Writer) Options {
	t.Helper()
	return Options{Out: out, Runs: 4, Inputs: 160, Feed: time.Millisecond, Drain: time.Millisecond, timeout: testkit.Timeout, tempDir: t.TempDir()}
}

// leftovers lists the files that a demo left behind.
func leftovers(t *testing.T, o Options) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(o.tempDir, "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func openDB(t testing.TB, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

func count(t testing.TB, path, query string) (n int64) {
	t.Helper()
	if err := openDB(t, path).QueryRow(query).Scan(&n); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return n
}

// tableValue returns the figure with the given name from the demo's final table.
func tableValue(t testing.TB, out, name string) int64 {
	t.Helper()
	m := regexp.MustCompile(`(?m)^ +` + name + ` +([0-9,]+)( |$)`).FindStringSubmatch(out)
	if m == nil {
		t.Fatalf("no %q in:\n%s", name, out)
	}
	return number(t, m[1])
}

func number(t testing.TB, digits string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(strings.ReplaceAll(digits, ",", ""), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestFiguresMatchTheDatabases(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	o := smallDemo(t, &out)
	want := map[string]int64{"out of order": 0, "escaped": 0, "lost": 0}
	o.beforeAudit = func(db, foldDB string) error {
		want["records committed"] = count(t, db, "SELECT count(*) FROM outbox")
		want["withheld"] = count(t, db, "SELECT sum(head_lsn - max(exportable, shipped)) FROM branch")
		want["undone"] = count(t, foldDB, "SELECT count(*) FROM abandoned")
		want["folded exactly once"] = count(t, foldDB, "SELECT count(*) FROM line")
		want["duplicates among them"] = count(t, foldDB, "SELECT duplicates FROM meta")
		want["deliveries"] = count(t, foldDB, "SELECT count(*) FROM record") + want["duplicates among them"]
		return nil
	}
	if err := Run(t.Context(), o); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	for name, n := range want {
		if got := tableValue(t, out.String(), name); got != n {
			t.Errorf("%s: the table shows %d, want %d from the databases", name, got, n)
		}
	}
	f := func(name string) int64 { return tableValue(t, out.String(), name) }
	if f("records committed") < 4*minInputs || f("duplicates among them") == 0 || f("withheld") == 0 || f("undone") == 0 {
		t.Errorf("too few records, or no duplicate, withheld or undone ones:\n%s", &out)
	}
	if f("records committed") != f("folded exactly once")+f("withheld")+f("undone") || f("deliveries") != f("folded exactly once")+f("undone")+f("duplicates among them") {
		t.Errorf("the figures do not add up:\n%s", &out)
	}
	// The counts printed at the rewind match the final table, except for one record that may have been in flight.
	m := regexp.MustCompile(`Of their records, ([0-9,]+) were already shipped, so the fold stops counting them. The other ([0-9,]+) are withheld`).
		FindStringSubmatch(strings.Join(strings.Fields(out.String()), " "))
	if m == nil {
		t.Fatalf("no rewind:\n%s", &out)
	}
	if passed := f("undone") - number(t, m[1]); passed < 0 || passed > 1 || f("withheld") != number(t, m[2])-passed {
		t.Errorf("the rewind printed: %s; the table shows %d undone, %d withheld", m[0], f("undone"), f("withheld"))
	}
	for _, text := range []string{"1  The broker is down", "2  The broker is back", "PUBACKs are lost", "The relay panics", " is rewound to step ",
		"100%", "All guarantees held", "What to try next", "postrider dev"} {
		if !strings.Contains(out.String(), text) {
			t.Errorf("no %q in:\n%s", text, &out)
		}
	}
	if n := regexp.MustCompile(`(?m)^ +committed +pending +shipped +folded$`).FindAllString(out.String(), -1); len(n) != 2 {
		t.Errorf("%d table headers, want 2:\n%s", len(n), &out)
	}
	// While the broker is down everything is pending, and nothing arrives.
	down := regexp.MustCompile(`(?m)^   broker down +([0-9,]+) +([0-9,]+) +([0-9,]+) +([0-9,]+)$`).FindAllStringSubmatch(out.String(), -1)
	if len(down) == 0 || down[len(down)-1][1] == "0" {
		t.Errorf("nothing was committed while the broker was down:\n%s", &out)
	}
	for _, m := range down {
		if m[1] != m[2] || m[3] != "0" || m[4] != "0" {
			t.Errorf("want every record pending while the broker is down, got: %s", m[0])
		}
	}
	if strings.ContainsAny(out.String(), "\x1b\r") {
		t.Errorf("control sequence in non-terminal output: %q", &out)
	}
	for line := range strings.Lines(out.String()) {
		if len(line) > defaultWidth {
			t.Errorf("%d columns: %q", len(line)-1, line)
		}
	}
	if l := leftovers(t, o); len(l) != 0 {
		t.Errorf("left behind: %v", l)
	}
}

func TestJSONOutputHasOnlyTheFigures(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	o := smallDemo(t, &out)
	o.JSON, o.Keep = true, true
	if err := Run(t.Context(), o); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	var f Figures
	d := json.NewDecoder(&out)
	d.DisallowUnknownFields()
	if err := errors.Join(d.Decode(&f)); err != nil || d.More() {
		t.Fatalf("%v, %q", err, &out)
	}
	if !f.Holds || f.Runs != 4 || f.Committed == 0 || f.Committed != f.Folded+f.Withheld+f.Undone || f.Lost != 0 {
		t.Errorf("%+v", f)
	}
	for _, file := range []string{"demo.db", "demo.fold.db"} {
		if _, err := os.Stat(filepath.Join(f.Folder, file)); err != nil || len(leftovers(t, o)) == 0 {
			t.Errorf("Keep did not keep the database: %v", err)
		}
	}
}

// The result comes from the databases, not from what the demo observed while it ran.
func TestViolatedGuaranteeIsAnError(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	o := smallDemo(t, &out)
	o.beforeAudit = func(_, foldDB string) error {
		_, err := openDB(t, foldDB).Exec("DELETE FROM record WHERE id = " + newest)
		return err
	}
	err := Run(t.Context(), o)
	if !errors.Is(err, ErrViolated) || !strings.Contains(err.Error(), "is lost") {
		t.Errorf("%v", err)
	}
	if tableValue(t, out.String(), "lost") != 1 || !strings.Contains(out.String(), "A guarantee was violated.") || strings.Contains(out.String(), "All guarantees held") ||
		strings.Contains(out.String(), "What to try next") {
		t.Errorf("want a report of one lost record and a violated guarantee, got:\n%s", &out)
	}
	if l := leftovers(t, o); len(l) != 0 {
		t.Errorf("left behind: %v", l)
	}
}

// cancelingWriter calls cancel once text has been written.
type cancelingWriter struct {
	b      bytes.Buffer
	text   string
	cancel func()
}

func (w *cancelingWriter) Write(p []byte) (int, error) {
	w.b.Write(p)
	if strings.Contains(w.b.String(), w.text) {
		w.cancel()
	}
	return len(p), nil
}

func TestCancelRemovesFiles(t *testing.T) {
	t.Parallel()
	for _, at := range []string{"Postrider demo", "broker down", "The broker is back", "The relay panics", "Comparing the node's and the fold's databases"} {
		t.Run(at, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			out := &cancelingWriter{text: at, cancel: cancel}
			o := smallDemo(t, out)
			if err := Run(ctx, o); !errors.Is(err, context.Canceled) {
				t.Errorf("%v", err)
			}
			if strings.Contains(out.b.String(), "records committed") || strings.Contains(out.b.String(), "guarantee") {
				t.Errorf("a cancelled demo printed a result:\n%s", &out.b)
			}
			if l := leftovers(t, o); len(l) != 0 {
				t.Errorf("left behind: %v", l)
			}
		})
	}
}

func TestStalledDemoTimesOut(t *testing.T) {
	t.Parallel()
	o := smallDemo(t, io.Discard)
	o.Drain, o.timeout = time.Hour, 300*time.Millisecond
	err := Run(t.Context(), o)
	if err == nil || !strings.HasPrefix(err.Error(), "timed out after 300ms waiting for ") {
		t.Errorf("%v", err)
	}
	if l := leftovers(t, o); len(l) != 0 {
		t.Errorf("left behind: %v", l)
	}
}

// brokenPipe accepts the first n bytes and then fails.
type brokenPipe struct{ n int }

func (b *brokenPipe) Write(p []byte) (int, error) {
	if b.n -= len(p); b.n < 0 {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func TestOutputErrorFailsDemo(t *testing.T) {
	t.Parallel()
	if err := Run(t.Context(), smallDemo(t, &brokenPipe{100})); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("%v", err)
	}
}

func TestComponentFailureStopsDemo(t *testing.T) {
	t.Parallel()
	failed := make(chan error, 1)
	p := &components{fail: func(err error) { failed <- err }}
	own := errors.New("disk is gone")
	p.start("executor", func(context.Context) error { return own })
	if err := <-failed; !errors.Is(err, own) || !strings.Contains(err.Error(), "the executor stopped unexpectedly") {
		t.Errorf("%v", err)
	}
	p.start("relay", func(ctx context.Context) error { <-ctx.Done(); return nil })
	if err := p.close(); !errors.Is(err, own) {
		t.Errorf("%v", err)
	}
	select {
	case err := <-failed:
		t.Errorf("a requested stop was reported as a failure: %v", err)
	default:
	}
}
