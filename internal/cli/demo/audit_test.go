package demo

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// middle and newest select a record on a live lineage in the fold: one in the middle of a branch, and the newest of a branch.
const (
	middle = `(SELECT r.id FROM record r JOIN lineage c ON c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi WHERE r.lsn = 5 AND r.type = 'counted' ORDER BY r.id LIMIT 1)`
	newest = `(SELECT r.id FROM record r JOIN live l ON l.branch = r.branch ORDER BY r.lsn DESC LIMIT 1)`
)

// fourth selects the checkpoint of a step 4 in the node's database.
const fourth = `(SELECT id FROM checkpoint WHERE step = 4 ORDER BY id LIMIT 1)`

// newestOfRun1 returns a WHERE clause for the last record of run-1 in either database. live is that database's SQL expression
// for the run's live branch.
func newestOfRun1(table, live string) string {
	return fmt.Sprintf(`WHERE id = (SELECT o.id FROM %s o WHERE o.branch = (SELECT %s FROM run WHERE name = 'run-1') ORDER BY o.lsn DESC LIMIT 1)`, table, live)
}

func TestAuditFindsViolations(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := smallDemo(t, io.Discard)
	o.beforeAudit = func(db, foldDB string) error {
		return errors.Join(os.Rename(db, filepath.Join(dir, "n.db")), os.Rename(foldDB, filepath.Join(dir, "f.db")))
	}
	if err := Run(t.Context(), o); err == nil {
		t.Fatal("Run succeeded although the databases are missing")
	}
	copyAs := func(from, to string) {
		b, err := os.ReadFile(filepath.Join(dir, from))
		if err == nil {
			err = os.WriteFile(to, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const column = "branch, prevlsn, shown, mark, step, occurred_us, recorded_us, arrived_us, type, subject, correlation, causation, trace, data"
	for _, c := range []struct {
		name       string
		node, fold string // SQL that corrupts each database
		want       error
		wantText   string // regular expression for the error
		lost, late int64
	}{
		{name: "unchanged"},
		{name: "a record is missing", fold: "DELETE FROM record WHERE id = " + middle, want: ErrViolated, wantText: `record 5 of run-\d \(branch \w{26}\) is lost; .*the fold reports a gap in run-`, lost: 1},
		{name: "the last record is missing", fold: "DELETE FROM record WHERE id = " + newest, want: ErrViolated, wantText: `record \d+ of run-\d .* is lost`, lost: 1},
		{name: "a record's data differs", fold: `UPDATE record SET data = CAST(replace(CAST(data AS TEXT), '4', '5') AS BLOB) WHERE id = ` + middle, want: ErrViolated,
			wantText: `record 5 of run-\d .* arrived as counted "{\\"n\\":5}" but was committed as counted "{\\"n\\":4}"`, lost: 1},
		{name: "a record's type differs", fold: `UPDATE record SET type = 'other' WHERE id = ` + middle, want: ErrViolated, wantText: "arrived as other", lost: 1},
		{name: "records arrive out of order", fold: `UPDATE record SET id = -1 WHERE id = ` + middle, want: ErrViolated, wantText: `record 1 of run-\d .* arrived after record 5; .* and \d+ more`, late: 4},
		{name: "a record was never committed", fold: `INSERT INTO record (lsn, ` + column + `) SELECT lsn + 1, branch, lsn, ` + strings.TrimPrefix(column, "branch, prevlsn, ") + ` FROM record WHERE id = ` + newest,
			want: ErrViolated, wantText: `the fold holds record \d+ of run-\d .*, which was never committed`},
		{name: "a record has conflicting contents", fold: `INSERT INTO record (lsn, ` + column + `) SELECT lsn, branch, prevlsn, 0, ` + strings.TrimPrefix(column, "branch, prevlsn, shown, ") + ` FROM record WHERE id = ` + newest,
			want: ErrViolated, wantText: `the fold reports a conflict in run-`},
		{name: "a message is malformed", fold: `INSERT INTO malformed (topic, reason, at_us, size, payload) VALUES ('t', 'r', 0, 0, x'')`, want: ErrViolated, wantText: "1 malformed messages"},
		{name: "the outbox has an extra record", node: `INSERT INTO outbox (branch, lsn, step, kind, prevlsn, bytes, occurred_us, recorded_us, type, data)
			SELECT id, head_lsn + 1, 1, 1, head_lsn, 0, 0, 0, 'x', x'00' FROM branch WHERE head_lsn = shipped LIMIT 1`, want: ErrViolated, wantText: `the outbox has \d+ records, but its statistics count \d+`},
		{name: "a record is pending", node: `UPDATE branch SET shipped = shipped - 1 WHERE id = (SELECT live FROM run LIMIT 1)`, want: ErrViolated, wantText: "1 records are still pending"},
		{name: "the node and the fold disagree on the lineage", node: `UPDATE branch SET exportable = shipped WHERE exportable < shipped`, want: ErrViolated,
			wantText: `record \d+ of run-\d .*: node and fold disagree on whether it is on the live lineage \(node true, fold false\)`},
		{name: "withheld records are marked as shipped", node: `UPDATE branch SET shipped = head_lsn WHERE exportable < shipped`, want: ErrViolated, wantText: " is lost", lost: -1},
		{name: "a record was sent after the rewind", node: `UPDATE branch SET opened_us = 0 WHERE parent IS NOT NULL`, want: ErrViolated,
			wantText: `record \d+ of run-\d \(branch \w{26}\) was sent after the rewind that abandoned it`},
		{name: "the node is missing a record", node: `DELETE FROM outbox WHERE id = (SELECT id FROM outbox WHERE lsn = 5 LIMIT 1)`, want: ErrViolated,
			wantText: `record 6 of run-\d \(branch \w{26}\) directly follows record 4; run-\d \(branch \w{26}\) has \d+ records, want \d+`},
		{name: "the node is missing its last record", node: `UPDATE branch SET head_lsn = head_lsn + 1 WHERE id = (SELECT live FROM run WHERE name = 'run-2')`, want: ErrViolated,
			wantText: `run-2 \(branch \w{26}\) has \d+ records, want \d+`},
		{name: "a step left no record", node: `UPDATE checkpoint SET lsn = lsn - 1 WHERE id = ` + fourth, want: ErrViolated, wantText: `^\S.*: step 4 of run-\d \(branch \w{26}\) has no record$`},
		{name: "a step consumed nothing", node: `UPDATE checkpoint SET input = NULL WHERE id = ` + fourth, want: ErrViolated,
			wantText: `step 4 of run-\d \(branch \w{26}\) consumed no input; input \w+ of run-\d was consumed by no step; its row says step 4$`},
		{name: "an input is consumed twice", node: `UPDATE checkpoint SET input = (SELECT input FROM checkpoint p WHERE p.id = checkpoint.prev_id) WHERE id = ` + fourth, want: ErrViolated,
			wantText: `input \w+ of run-\d was consumed by step 3 and step 4; its row says step 3; input \w+ of run-\d was consumed by no step; its row says step 4$`},
		{name: "an input is not marked as consumed", node: `UPDATE inbox SET consumed_branch = NULL, consumed_step = NULL WHERE id = 3`, want: ErrViolated,
			wantText: `input \w+ of run-\d was consumed by step \d+; its row says none$`},
		{name: "an input is missing", node: `DELETE FROM inbox WHERE id = 3`, want: ErrViolated, wantText: `step \d+ of run-\d \(branch \w{26}\) consumed no input; \d+ inputs were accepted, but \d+ are stored$`},
		{name: "the counter has a wrong value", node: `UPDATE outbox SET data = CAST('{"n":7000}' AS BLOB) ` + newestOfRun1("outbox", "live"),
			fold: `UPDATE record SET data = CAST('{"n":7000}' AS BLOB) ` + newestOfRun1("record", "(SELECT branch FROM live WHERE live.run = run.id)"), want: ErrViolated,
			wantText: `record \d+ of run-1 \(branch \w{26}\) has data "{\\"n\\":7000}", want "{\\"n\\":\d+}"; the fold counts to 7000 in run-1, which has \d+ steps$`},
		{name: "a run has fewer steps", node: `UPDATE branch SET head_step = head_step - 1 WHERE id = (SELECT live FROM run WHERE name = 'run-1')`, want: ErrViolated,
			wantText: `the fold counts to \d+ in run-1, which has \d+ steps$`},
		{name: "no duplicate", fold: "UPDATE meta SET duplicates = 0", want: ErrInconclusive, wantText: "there was no duplicate"},
	} {
		t.Run(c.name, func(t *testing.T) {
			db, foldDB := filepath.Join(t.TempDir(), "n.db"), filepath.Join(t.TempDir(), "f.db")
			copyAs("n.db", db)
			copyAs("f.db", foldDB)
			for path, statement := range map[string]string{db: c.node, foldDB: c.fold} {
				if statement == "" {
					continue
				}
				res, err := openDB(t, path).Exec(statement)
				if err != nil {
					t.Fatal(err)
				}
				if n, err := res.RowsAffected(); err != nil || n != 1 {
					t.Fatalf("%d rows changed, %v", n, err)
				}
			}
			f, err := audit(t.Context(), o.withDefaults(), db, foldDB)
			if err != nil {
				t.Fatal(err)
			}
			got := f.err()
			if !errors.Is(got, c.want) || f.Holds != (c.want == nil) {
				t.Fatalf("got %v, want %v", got, c.want)
			}
			if c.want != nil && !regexp.MustCompile(c.wantText).MatchString(got.Error()) {
				t.Errorf("got %q, want a match for %q", got, c.wantText)
			}
			if c.lost < 0 {
				c.lost = f.Lost
			}
			if f.Lost != c.lost || f.OutOfOrder != c.late {
				t.Errorf("got %d lost and %d out of order, want %d and %d", f.Lost, f.OutOfOrder, c.lost, c.late)
			}
			if strings.Contains(fmt.Sprint(got), "\n") {
				t.Errorf("the error has more than one line: %q", got)
			}
		})
	}
}
