package cli

import (
	"bytes"
	"database/sql"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// foldWith returns a fold database with one run of n events. change may modify each event.
func foldWith(t *testing.T, n int64, change func(*record.Record)) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "fold.db")
	f, err := fold.Open(t.Context(), path, fold.Options{Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	batch := make([]fold.Arrived, n)
	for i := range n {
		batch[i].Record = record.Record{Kind: record.Event, Node: "n1", Key: record.BranchKey{Tenant: "default", Run: "r1", Branch: "01KE0Z3Q6V4W8N2M5T7R9X1Y3B"},
			Epoch: 1, Gen: 1, LSN: i + 1, PrevLSN: i, Occurred: i, Type: "reading", Data: []byte("1")}
		change(&batch[i].Record)
	}
	if result, err := f.Apply(t.Context(), batch); err != nil || result.Stored != len(batch) {
		t.Fatal(result, err)
	}
	return path
}

func runFoldEvents(t *testing.T, stdout io.Writer, path string, args ...string) error {
	a := &app{Stdout: stdout, Stderr: io.Discard}
	root := a.rootCommand()
	root.SetArgs(append([]string{"fold", "events", "--db", path}, args...))
	return a.execute(t.Context(), root)
}

func foldEventsOutput(t *testing.T, path string, args ...string) string {
	t.Helper()
	var out bytes.Buffer
	if err := runFoldEvents(t, &out, path, args...); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestCSVTextIsNeverAFormula(t *testing.T) {
	for _, s := range []string{"=1+1", "+1", "-1", "@SUM(A1)", "\tx", "\rx", "\nx", "  =1", "\u00a0=1", "\u3000＝1", "\ufeff=1", "\x00=1", "＋1", "－1", "＠a", "'a"} {
		if got := csvText(s); got != "'"+s {
			t.Errorf("%q became %q", s, got)
		}
	}
	for _, s := range []string{"", " ", "a=b", "1-2", `"=1"`, "Küche"} {
		if got := csvText(s); got != s {
			t.Errorf("%q became %q", s, got)
		}
	}
	for data, want := range map[string]string{"-5": "-5", "-1.5e+3": "-1.5e+3", "-1+A1": "'-1+A1", " -5": "' -5", "": ""} {
		if got := csvData([]byte(data)); got != want {
			t.Errorf("data %q became %q, want %q", data, got, want)
		}
	}
}

func TestEventsKeepHostileTextHarmless(t *testing.T) {
	const data = "{\"a\": 1.00,\r\n \"b\": \"<,>\"}"
	path := foldWith(t, 1, func(r *record.Record) {
		r.Key.Run, r.Type, r.Subject, r.Correlation, r.Data = "-r", "=t", "@s\x1b[2J", "+c", []byte(data)
	})
	for _, mode := range []string{"--limit=0", "--after="} {
		out := foldEventsOutput(t, path, mode, "-o", "csv")
		rows, err := csv.NewReader(strings.NewReader(out)).ReadAll()
		if err != nil || len(rows) != 2 || !strings.Contains(out, `,"`+strings.ReplaceAll(data, `"`, `""`)+`"`) || !strings.HasSuffix(out, "\r\n") {
			t.Fatalf("%q: %v", out, err)
		}
		for column, want := range map[string]string{"run": "'-r", "type": "'=t", "subject": "'@s\x1b[2J", "correlation": "'+c", "time": "1970-01-01T00:00:00.000000Z"} {
			if got := rows[1][slices.Index(rows[0], column)]; got != want {
				t.Errorf("%s %s is %q, want %q", mode, column, got, want)
			}
		}
		if out := foldEventsOutput(t, path, mode); strings.Count(out, "\n") != 2 || strings.ContainsAny(out, "\x1b\r") {
			t.Errorf("table: %q", out)
		}
		if out := foldEventsOutput(t, path, mode, "-o", "json"); !json.Valid([]byte(out)) || !strings.Contains(out, data) {
			t.Errorf("json: %q", out)
		}
		if out := foldEventsOutput(t, path, mode, "-o", "jsonl"); !strings.HasSuffix(out, `"data":{"a": 1.00,   "b": "<,>"}}`+"\n") {
			t.Errorf("jsonl: %q", out)
		}
	}
}

// checkpointer is a reader of the output that checks, at each write, that no transaction keeps the WAL from being emptied.
type checkpointer struct {
	db    *sql.DB
	lines int
}

func (c *checkpointer) Write(p []byte) (int, error) {
	c.lines += bytes.Count(p, []byte("\n"))
	var busy bool
	_, err := c.db.Exec("UPDATE meta SET duplicates = duplicates + 1")
	if err == nil {
		err = c.db.QueryRow("PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, new(int), new(int))
	}
	if busy {
		err = fmt.Errorf("a transaction is open at line %d", c.lines)
	}
	return len(p), err
}

func TestEventsPrintsEveryPageOutsideATransaction(t *testing.T) {
	const n = eventsPage + 2
	path := foldWith(t, n, func(*record.Record) {})
	db, err := sql.Open("sqlite", path+"?_pragma=synchronous(off)")
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for args, lines := range map[string]int{"-o table": n + 1, "-o csv --run r1": n + 1, "-o json --limit 10001": n - 1, "-o jsonl --after=": n, "-f --limit 1001": 1002} {
		out := &checkpointer{db: db}
		if err := runFoldEvents(t, out, path, strings.Fields(args)...); err != nil || out.lines != lines {
			t.Errorf("%s: %d lines, want %d: %v", args, out.lines, lines, err)
		}
	}
}

func TestFollowEndsWhenItsReaderHasGone(t *testing.T) {
	path := foldWith(t, 1, func(*record.Record) {})
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	ended := make(chan error, 1)
	go func() { ended <- runFoldEvents(t, w, path, "--follow") }()
	if _, err := r.Read(make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	r.Close()
	if err := testkit.Receive(t, "the command ends", ended); err != nil {
		t.Error(err)
	}
}

func TestFeedErrorsHaveAnExitCodeAndAHint(t *testing.T) {
	for cause, want := range map[error]int{fold.ErrInvalidCursor: cmdkit.ExitUsage, fold.ErrForeignCursor: cmdkit.ExitConflict, fold.ErrCursorExpired: cmdkit.ExitNotFound, sqlite.ErrOlder: cmdkit.ExitNotFound} {
		err := withFeedHint(fmt.Errorf("read the change feed: %w", cause))
		if code, _ := cmdkit.ExitStatus(err); code != want || cmdkit.HintOf(err) == "" {
			t.Errorf("%v: exit code %d, hint %q", cause, code, cmdkit.HintOf(err))
		}
	}
}

func TestPastTimes(t *testing.T) {
	now := time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)
	for text, ago := range map[string]time.Duration{"1h": time.Hour, "-90m": 90 * time.Minute, " 1d ago": 24 * time.Hour, "now": 0, "0": 0,
		"2030-01-02T11:00:00Z": time.Hour, "2030-01-02 12:00+02:00": 2 * time.Hour} {
		if got, err := ops.ParsePastTime(text, now); err != nil || now.Sub(got) != ago {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{"2030-01-02": "no time of day", "2030-01-02T11:00": "no offset", "1893585600": "Unix time", "yesterday": `"yesterday"`} {
		if _, err := ops.ParsePastTime(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
