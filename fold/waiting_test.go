package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/test/testsize"
)

// runEvent and callEvent turn an event into postrider.run.STATUS and postrider.call.STATUS.
func runEvent(status, reason string) func(*record.Record) {
	return func(r *record.Record) {
		r.Type, r.Data = "postrider.run."+status, fmt.Appendf(nil, `{"reason":%q}`, reason)
	}
}

func callEvent(id, status string) func(*record.Record) {
	return func(r *record.Record) {
		r.Type, r.Subject, r.Data = record.CallEventPrefix+status, id, fmt.Appendf(nil, `{"id":%q,"tool":"pay"}`, id)
	}
}

// mustWait checks the list in the form "run kind detail, …". It reads pages of two.
func mustWait(t *testing.T, f *Fold, filter WaitFilter, want string) {
	t.Helper()
	var got []string
	for after := (*Wait)(nil); ; {
		page, err := f.Waiting(t.Context(), filter, after, 2)
		if err != nil {
			t.Fatal(err)
		}
		for _, w := range page {
			got = append(got, w.Run+" "+w.Kind+" "+w.Reason+w.Tool+w.Call+strings.Repeat("?", int(bit(w.MaybeStale))))
		}
		if len(page) < 2 {
			break
		}
		after = &page[1]
	}

	if got := strings.Join(got, ", "); got != want {
		t.Errorf("%+v: got %q, want %q", filter, got, want)
	}
}

func TestRunsSayWhatTheyWaitFor(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1, callEvent("1", "awaiting_approval")), ev("A", 3, 2, callEvent("2", "uncertain")),
		ev("A", 4, 3, runEvent("failure_pending", "declined")))

	want := func(waitsFor, failure string) {
		t.Helper()
		for _, s := range []RunSearch{{}, {NamesOnly: true}} {
			runs, _, err := f.FindRuns(t.Context(), s, nil, 10)
			if err != nil || len(runs) != 1 || runs[0].WaitsFor != waitsFor || runs[0].PendingFailure != failure {
				t.Errorf("got %+v, %v; want %q and %q", runs, err, waitsFor, failure)
			}
		}
	}
	want("approval of pay, uncertain call pay", "declined")

	apply(t, f, ev("A", 5, 4, callEvent("1", "cancelled")), ev("A", 6, 5, runEvent("failure_cleared", "")))
	want("uncertain call pay", "")
}

// A node may be upgraded before its fold, which then stores the events without knowing their types.
func TestUpgradeFindsPendingFailures(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1, runEvent("failure_pending", "first")), ev("A", 3, 2, runEvent("failure_cleared", "")),
		ev("A", 4, 3, runEvent("failure_pending", "declined")))

	path := f.store.Path()
	err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "DELETE FROM wait; PRAGMA user_version = 11")
		return err
	})
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}

	f = openAt(t, path, Options{})
	defer f.Close()
	mustWait(t, f, WaitFilter{}, "r1 pending_failure declined")
}

func TestWaitsOfAHistory(t *testing.T) {
	t.Parallel()
	paused, resumed := runEvent("paused", "why"), runEvent("resumed", "")
	awaiting, uncertain := callEvent("1", "awaiting_approval"), callEvent("1", "uncertain")
	failing, cleared := runEvent("failure_pending", "declined"), runEvent("failure_cleared", "")
	typed := func(s string) func(*record.Record) { return func(r *record.Record) { r.Type = s } }

	for name, c := range map[string]struct {
		events []record.Record // after LSN 1
		want   string
	}{
		"paused twice": {[]record.Record{ev("A", 2, 1, runEvent("paused", "first")), ev("A", 3, 2, paused)}, "r1 paused why"},
		"cancelled":    {[]record.Record{ev("A", 2, 1, paused), ev("A", 3, 2, runEvent("failed", ""))}, ""},
		"call while paused": {
			[]record.Record{ev("A", 2, 1, paused), ev("A", 3, 2, awaiting), ev("A", 4, 3, callEvent("2", "done"))},
			"r1 paused why, r1 awaiting_approval pay1",
		},
		"run ends before its call": {
			[]record.Record{ev("A", 2, 1, awaiting), ev("A", 3, 2, uncertain), ev("A", 4, 3, runEvent("done", ""))},
			"r1 uncertain pay1",
		},
		"failure outlasts a pause": {
			[]record.Record{ev("A", 2, 1, failing), ev("A", 3, 1, paused), ev("A", 4, 1, resumed)}, "r1 pending_failure declined",
		},
		"pause outlasts a failure": {
			[]record.Record{ev("A", 2, 1, paused), ev("A", 3, 2, failing), ev("A", 4, 3, cleared)}, "r1 paused why",
		},
		"another failure": {
			[]record.Record{ev("A", 2, 1, runEvent("failure_pending", "first")), ev("A", 3, 2, failing)},
			"r1 pending_failure declined",
		},
		"failure ends the run": {[]record.Record{ev("A", 2, 1, failing), ev("A", 3, 2, runEvent("failed", ""))}, ""},
		"restore retracts the end of a failure": {
			[]record.Record{ev("A", 2, 1, failing), ev("A", 3, 2), ev("A", 4, 3, cleared), opened("B", "A", 3, 3, gen(2, 2))},
			"r1 pending_failure declined",
		},
		"resume behind a gap": {[]record.Record{ev("A", 2, 1, paused), ev("A", 4, 3, resumed)}, "r1 paused why?"},
		"pause behind a gap":  {[]record.Record{ev("A", 3, 2, paused)}, ""},
		"rewind retracts the pause": {
			[]record.Record{ev("A", 2, 1, paused), opened("B", "A", 1, 1, gen(2, 1))}, "",
		},
		"rewind retracts the approval": {
			[]record.Record{ev("A", 2, 1, awaiting), ev("A", 3, 2, callEvent("1", "pending")), opened("B", "A", 2, 2, gen(2, 1))},
			"r1 awaiting_approval pay1",
		},
		"restore retracts the resume": {
			[]record.Record{ev("A", 2, 1, paused), ev("A", 3, 2, resumed), opened("B", "A", 2, 2, gen(2, 2))},
			"r1 paused why",
		},
		"rewind to a step after the pause": {
			[]record.Record{ev("A", 2, 1, paused), ev("A", 3, 2), ev("A", 4, 3, resumed), opened("B", "A", 3, 3, gen(2, 1))}, "",
		},
		"name used again after a lost resume": {
			[]record.Record{ev("A", 2, 1, paused), ev("B", 1, 0, gen(2, 1)), ev("B", 2, 1, gen(2, 1), uncertain)},
			"r1 uncertain pay1",
		},
		"mark for a runtime event": {
			[]record.Record{ev("A", 2, 1, paused), mark(ev("A", 3, 2, resumed), record.Undelivered)}, "r1 paused why?",
		},
		"mark for an agent's event": {[]record.Record{ev("A", 2, 1, paused), mark(ev("A", 3, 2), "poison")}, "r1 paused why"},
		"replaced mark": {
			[]record.Record{ev("A", 2, 1, paused), mark(ev("A", 3, 2, resumed), record.Undelivered), ev("A", 3, 2, resumed)}, "",
		},
		"imitations": {
			[]record.Record{
				ev("A", 2, 1, uncertain),
				ev("A", 3, 2, uncertain, typed("POSTRIDER.call.done")),
				ev("A", 4, 3, paused, typed("Postrider.run.paused")),
				ev("A", 5, 4, callEvent("../logout", "uncertain")),
				ev("A", 6, 5, callEvent("", "uncertain")),
			},
			"r1 uncertain pay1",
		},
		"unexpected data": {
			[]record.Record{ev("A", 2, 1, paused, data(`{"reason":7}`)), ev("A", 3, 2, uncertain, data("null"))},
			"r1 paused 7, r1 uncertain 1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			events := append([]record.Record{ev("A", 1, 0)}, c.events...)

			pruned := openNew(t, Options{})
			for _, e := range events {
				apply(t, pruned, e)
				prune(t, pruned)
			}
			mustWait(t, pruned, WaitFilter{}, c.want)

			reversed := openNew(t, Options{})
			slices.Reverse(events)
			apply(t, reversed, events...)
			mustWait(t, reversed, WaitFilter{}, c.want)
		})
	}
}

func TestWaitIsMarkedIfLaterEventsWereLost(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1, callEvent("1", "uncertain")), ev("A", 5, 4, runEvent("paused", "why")))
	applyMessages(t, f, holeMessage("r1", control.Hole{Branch: ulid("A"), Gen: 1, Epoch: 1, From: 1, To: 4}))
	mustWait(t, f, WaitFilter{}, "r1 uncertain pay1?, r1 paused why")
}

func TestWaitIsMarkedWhileLaterEventsAreMissing(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, runEvent("paused", "why")), ev("A", 3, 2))
	mustWait(t, f, WaitFilter{}, "r1 paused why?")
	apply(t, f, ev("A", 2, 1))
	mustWait(t, f, WaitFilter{}, "r1 paused why")

	applyMessages(t, f, headsMessage("r1", control.Heads{Node: "n1", Epoch: 1, Seq: 5,
		Runs: []control.Head{{Run: "r1", Branch: ulid("A"), Gen: 1, Epoch: 1, Live: true, EventLSN: 6}}}))
	mustWait(t, f, WaitFilter{}, "r1 paused why?")
}

// The event that ended the wait was pruned while the fold had only a mark for the event that started it.
func TestLateEventDoesNotOpenAnEndedWait(t *testing.T) {
	t.Parallel()
	f, late := openNew(t, Options{}), ev("A", 2, 1, callEvent("1", "uncertain"))
	apply(t, f, ev("A", 1, 0), mark(late, record.Undelivered), ev("A", 3, 2, callEvent("1", "done")))
	prune(t, f)
	apply(t, f, late)
	mustWait(t, f, WaitFilter{}, "")
}

func TestRetentionBoundsEndedWaits(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	events := []record.Record{
		ev("A", 1, 0), ev("A", 2, 1, callEvent("0", "uncertain")),
		ev("A", 3, 2, runEvent("paused", "why")), ev("A", 4, 3, runEvent("resumed", "")),
	}
	for lsn := int64(5); lsn < 200; lsn += 2 {
		id := fmt.Sprint(lsn)
		events = append(events, ev("A", lsn, lsn-1, callEvent(id, "awaiting_approval")), ev("A", lsn+1, lsn, callEvent(id, "done")))
	}
	apply(t, f, events...)
	prune(t, f)
	apply(t, f, events...)

	if rows, err := f.names(t.Context(), "list waits", "SELECT lsn FROM wait"); len(rows) != 1+maxEndedWaits || err != nil {
		t.Errorf("table wait has the LSNs %v: %v", rows, err)
	}
	mustWait(t, f, WaitFilter{}, "r1 uncertain pay0")

	apply(t, f, opened("B", "A", 3, 3, gen(2, 2))) // a restore from a backup that is older than all stored events
	mustWait(t, f, WaitFilter{}, "r1 uncertain pay0, r1 paused why")
}

func TestWaitsOfAnExpiredRunAreHiddenAndForgotten(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0, db("a")), ev("A", 2, 1, db("a"), runEvent("paused", "why")))
	applyMessages(t, f, headsMessage("r1", control.Heads{
		Node: "n1", DB: "aaaaaaaaaaaa", Epoch: 1, Seq: 1, Expired: ulid("A"), Gone: &control.Gone{Upto: ulid("A")},
	}))
	mustWait(t, f, WaitFilter{}, "")

	prune(t, f)
	if rows, err := f.names(t.Context(), "list waits", "SELECT lsn FROM wait"); len(rows) > 0 || err != nil {
		t.Errorf("table wait has the LSNs %v: %v", rows, err)
	}
}

func TestWaitingFiltersAndCounts(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	f := openNew(t, Options{Metrics: reg})
	for i, c := range []struct {
		node, tenant string
		event        func(*record.Record)
	}{
		{"n2", "acme", runEvent("paused", "why")},
		{"n1", "other", callEvent("1", "uncertain")},
		{"n1", "acme", callEvent("2", "uncertain")},
		{"gone", "acme", runEvent("paused", "retired")},
		{"swapped", "acme", runEvent("paused", "replaced")},
	} {
		place := func(r *record.Record) {
			r.Node, r.Key.Tenant, r.Key.Run, r.Occurred = c.node, c.tenant, fmt.Sprint("r", i), int64(min(i, 1))
		}
		letter := fmt.Sprint(i)
		apply(t, f, ev(letter, 1, 0, place, db("a")), ev(letter, 2, 1, place, db("a"), c.event))
	}

	applyMessages(t, f, birthMessage(control.Birth{Node: "swapped", DB: "bbbbbbbbbbbb", Epoch: 2}))
	err := f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO retired (node, at_us) SELECT id, 1 FROM node WHERE name = 'gone'")
		if err != nil {
			return err
		}
		_, _, err = tx.Exec(ctx, `
			INSERT INTO presence (node, announced, fresh, db, epoch, ship_seq, heads_seq)
			VALUES ('swapped', 'online', 1, 'bbbbbbbbbbbb', 2, 0, 0), ('n1', 'online', 1, 'aaaaaaaaaaaa', 1, 0, 0)`)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	mustWait(t, f, WaitFilter{}, "r0 paused why, r1 uncertain pay1, r2 uncertain pay2")
	mustWait(t, f, WaitFilter{Tenant: "acme", Kind: "uncertain"}, "r2 uncertain pay2")
	mustWait(t, f, WaitFilter{Node: "n2"}, "r0 paused why")
	mustWait(t, f, WaitFilter{Node: "gone"}, "r3 paused retired")
	mustWait(t, f, WaitFilter{Retired: true}, "r3 paused retired")

	want := `
		# HELP postrider_fold_waiting Paused runs, pending failures, and calls that await approval or are uncertain, on the nodes that are not retired.
		# TYPE postrider_fold_waiting gauge
		postrider_fold_waiting{kind="awaiting_approval"} 0
		postrider_fold_waiting{kind="paused"} 1
postrider_fold_waiting{kind="pending_failure"} 0
		postrider_fold_waiting{kind="uncertain"} 2
	`
	if err := testutil.GatherAndCompare(reg, strings.NewReader(want), "postrider_fold_waiting"); err != nil {
		t.Error(err)
	}
}

func TestWaitHasTheURLOfTheLastState(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	apply(t, f, ev("A", 1, 0), ev("A", 2, 1, runEvent("paused", "why")))

	for _, c := range [][2]string{
		{`,"url":"https://a.example/n1/"`, "https://a.example/n1"},
		{`,"url":"javascript:alert(1)"`, ""},
		{`,"url":"http://b.example"`, "http://b.example"},
		{`,"url":"http://c.example"`, "http://c.example"},
		{"", ""},
	} {
		state := `{"node":"n1","instance":"i","epoch":1,"online":false` + c[0] + "}"
		applyMessages(t, f, Arrive(record.Topics{}, record.Topics{}.NodeState("n1"), []byte(state)))
		if list, err := f.Waiting(t.Context(), WaitFilter{}, nil, 1); err != nil || list[0].NodeURL != c[1] {
			t.Errorf("after %s: %+v, %v", state, list, err)
		}
	}
}

func TestOlderFilesHaveTheirWaits(t *testing.T) {
	t.Parallel()
	// The normal size has only the first and the last of these versions.
	for version := 3; version < waitVersion; version += testsize.Full(waitVersion-4, 1) {
		rows := `
			INSERT INTO meta (id, name, client_id, boot, clock_us, up_us, wall_us, steady_us, commit_seq, doubted)
			VALUES (1, 'f', 'c', '', 0, 0, 0, 0, 0, 1);
			INSERT INTO node VALUES (1, 'n1', 1);
			INSERT INTO run VALUES (1, 'acme', 'r1', 1);
			INSERT INTO doubt (run, times) VALUES (1, 1);
			INSERT INTO branch (id, run, ulid, epoch, gen, known) VALUES (1, 1, 'A', 1, 1, 1);
			INSERT INTO record
			SELECT column1, 1, column1, column1 - 1, 1, 0, 0, column1, 0, 0, 'postrider.' || column2, column3, '', '', '',
				CAST('{"reason":"why","tool":"pay"}' AS BLOB)
			FROM (VALUES
				(1, 'run.started', ''), (2, 'call.uncertain', '1'), (3, 'call.awaiting_approval', '2'), (4, 'run.paused', ''),
				(5, 'call.pending', '2'), (7, 'run.resumed', '')
			);`
		if version >= 4 {
			rows += "INSERT INTO epoch VALUES (1, '', 1, 'epoch-1', 1);"
		}
		if version >= feedVersion {
			rows += "INSERT INTO visible VALUES (1, 'epoch-1', 0, 5, NULL, 0);" +
				"INSERT INTO feed (id, name, last_seq, version, start_seq, start_us, swept_seq) VALUES (1, 'f', 0, 0, 0, 0, 0)"
		}
		path := oldDatabase(t, version, readRepositoryFile(t, fmt.Sprintf("testdata/stored/schema/fold-%d.sql", version)), rows)

		for _, readOnly := range []bool{true, false} {
			f := openAt(t, path, Options{Store: sqlite.Options{ReadOnly: readOnly}})
			mustWait(t, f, WaitFilter{}, "r1 uncertain pay1?, r1 paused why?")
			if !readOnly {
				apply(t, f, ev("A", 6, 5, func(r *record.Record) { r.Key.Branch = "A" }))
				mustWait(t, f, WaitFilter{}, "r1 uncertain pay1")
			}
			f.Close()
		}
	}
}

// No statement may read a table whose size depends on the stored events, other than by a key.
func TestWaitStatementsUseIndexes(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	for statement, args := range map[string]int{
		waitEntriesSQL: 0, endWaitsSQL: 2, startWaitSQL: 2, deleteWaitsSQL: 3, reopenWaitsSQL: 3, pruneWaitsSQL: 3,
		waitingSQL: 9, countWaitingSQL: 4,
	} {
		err := sqlite.EachRow(t.Context(), f.store, "explain", "EXPLAIN QUERY PLAN "+statement, make([]any, args),
			func(rows *sql.Rows) error {
				var ignored any
				var step string
				err := rows.Scan(&ignored, &ignored, &ignored, &step)
				scansTable := strings.HasPrefix(step, "SCAN") &&
					!slices.Contains([]string{"SCAN line", "SCAN CONSTANT ROW", "SCAN w USING INDEX wait_open"}, step)
				ofBatch := statement == waitEntriesSQL && // its two materialized subqueries
					(step == "SCAN entry" || step == "SCAN e" || strings.Contains(step, "w USING AUTOMATIC COVERING INDEX (run=?)"))
				if !ofBatch && (scansTable || strings.Contains(step, "AUTOMATIC")) {
					t.Errorf("%s in %s", step, statement)
				}
				return err
			})
		if err != nil {
			t.Fatal(err)
		}
	}
}
