package durable_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/node"
)

var shopTables = durable.Migrations(fstest.MapFS{"1_shop.sql": {Data: []byte(`
	CREATE TABLE item (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, at DATETIME);
	CREATE TABLE part (item REFERENCES item DEFERRABLE INITIALLY DEFERRED);
	CREATE VIRTUAL TABLE words USING fts5(text);
	INSERT INTO item (name) VALUES ('first');`)}})

var waitsForever = durable.NewWorkflow("waits", func(w *durable.Workflow, _ string) (struct{}, error) {
	return durable.Receive[struct{}](w, "stop", durable.Forever)
})

func execSQL(n *node.Node, query string, args ...any) error {
	return durable.Transact(context.Background(), n, func(ctx context.Context, tx *durable.Tx) error {
		_, err := tx.ExecContext(ctx, query, args...)
		return err
	})
}

func selectText(t testing.TB, n *node.Node, query string) (text string) {
	t.Helper()
	if err := n.DB().QueryRow(query).Scan(&text); err != nil {
		t.Fatal(err)
	}
	return text
}

func itemNames(t testing.TB, n *node.Node) string {
	t.Helper()
	return selectText(t, n, "SELECT group_concat(name, ' ' ORDER BY id) FROM item")
}

func TestTransactionCommitsRowsRecordsAndStartsTogether(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables, waitsForever}, func(t *testing.T, n *durabletest.Node) {
		place := func(name string, result error) error {
			return durable.Transact(t.Context(), n.Embedded(), func(ctx context.Context, tx *durable.Tx) error {
				_, err := tx.ExecContext(ctx, "INSERT INTO item (name) VALUES (?)", name)
				tx.Publish("items", durable.Message{Topic: "shop/items", Payload: name})
				tx.Emit("items", "item.added", name)
				return errors.Join(err, waitsForever.Start(ctx, tx, name, ""), result)
			})
		}

		declined := errors.New("declined")
		if err := place("lost", declined); !errors.Is(err, declined) {
			t.Errorf("the rollback returned %v", err)
		}
		if err := place("kept", nil); err != nil {
			t.Fatal(err)
		}
		n.Advance(0)

		if names := itemNames(t, n.Embedded()); names != "first kept" {
			t.Errorf("the rows are %s", names)
		}
		if got := fmt.Sprint(n.Messages(), n.EventData("item.added")); got != `[shop/items kept] ["kept"]` {
			t.Errorf("the records are %s", got)
		}
		if runs := selectText(t, n.Embedded(), "SELECT group_concat(name, ' ' ORDER BY name) FROM run WHERE name <> '~node'"); runs != "kept tx-items" {
			t.Errorf("the runs are %s", runs)
		}
	})
}

func TestTransactionRefusesStatementsThatWouldHarmTheNode(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables}, func(t *testing.T, n *durabletest.Node) {
		for query, want := range map[string]string{
			"COMMIT":                      "the node owns the connection",
			"RELEASE unit":                "the node owns the connection",
			"SELECT 1; ROLLBACK":          "the node owns the connection",
			"PRAGMA synchronous = OFF":    "the node owns the connection",
			"ATTACH ':memory:' AS x":      "the node owns the connection",
			"CREATE TEMP TABLE run (x)":   "the node owns the connection",
			"VACUUM":                      "within a transaction",
			"DROP TABLE item":             "only a migration",
			"UPDATE Meta SET epoch = 0":   "belongs to Postrider",
			"DELETE FROM run":             "belongs to Postrider",
			"DELETE FROM sqlite_sequence": "sqlite_sequence",
			"INSERT INTO part VALUES (9)": "deferred FOREIGN KEY",

			"":                                      "<nil>",
			"INSERT INTO words VALUES ('red lamp')": "<nil>",
			"SELECT * FROM words('lamp')":           "<nil>",
			"SELECT value FROM json_each('[1]')":    "<nil>",
		} {
			if err := execSQL(n.Embedded(), query); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: %v", query, err)
			}
		}
	})
}

func TestTransactionActsLikeThoseOfDatabaseSQL(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables, waitsForever}, func(t *testing.T, n *durabletest.Node) {
		at := time.Now().In(time.FixedZone("east", 3600))
		var read time.Time
		var leaked *durable.Tx

		err := durable.Transact(t.Context(), n.Embedded(), func(ctx context.Context, tx *durable.Tx) error {
			leaked = tx
			if _, err := tx.Exec("INSERT INTO item (name) VALUES ('first')"); !errors.Is(err, durable.ErrConstraint) {
				t.Errorf("a duplicate gives %v", err)
			}
			if _, err := tx.Exec("SELECT typo"); err == nil || errors.Is(err, durable.ErrConstraint) {
				t.Errorf("a typo gives %v", err)
			}

			insert, err := tx.PrepareContext(ctx, "INSERT INTO item (id, name, at) VALUES (77, :name, :at) RETURNING at")
			if err != nil {
				return err
			}
			defer insert.Close()
			if err := insert.QueryRowContext(ctx, sql.Named("at", at), sql.Named("name", "lamp")).Scan(&read); err != nil {
				return err
			}

			if err := waitsForever.Start(ctx, tx, "a", ""); err != nil { // it inserts rows too
				return err
			}
			_, err = tx.Exec("INSERT INTO part VALUES (last_insert_rowid())")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}

		if !read.Equal(at) {
			t.Errorf("%v was read as %v", at, read)
		}
		if got := selectText(t, n.Embedded(), "SELECT unixepoch(at) FROM part JOIN item ON id = item"); got != fmt.Sprint(at.Unix()) {
			t.Errorf("SQLite reads the time as %s", got)
		}
		if _, err := leaked.Exec("DELETE FROM part"); !errors.Is(err, sql.ErrTxDone) {
			t.Errorf("after its end, the transaction gives %v", err)
		}
		if _, err := n.Embedded().DB().Exec("DELETE FROM part"); err == nil {
			t.Error("the pool for reads has accepted a write")
		}
	})
}

func TestMistakeInATransactionCommitsNothing(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables, waitsForever}, func(t *testing.T, n *durabletest.Node) {
		live := n.Embedded()
		for want, mistake := range map[string]func(context.Context, *durable.Tx){
			"panic":              func(context.Context, *durable.Tx) { panic("bug") },
			"no result":          func(context.Context, *durable.Tx) { runtime.Goexit() },
			"do not call Commit": func(_ context.Context, tx *durable.Tx) { _ = tx.Commit() },
			"or Rollback":        func(_ context.Context, tx *durable.Tx) { _ = tx.Rollback() },
			"wildcard":           func(_ context.Context, tx *durable.Tx) { tx.Publish("k", durable.Message{Topic: "a/#"}) },
			"the key is empty":   func(_ context.Context, tx *durable.Tx) { tx.Emit("", "e", 1) },
			"typo":               func(ctx context.Context, tx *durable.Tx) { _, _ = tx.Send(ctx, node.Input{Agent: "typo"}) },
			"and not the node":   func(ctx context.Context, _ *durable.Tx) { _ = waitsForever.Start(ctx, live, "a", "") },
			"longer than 1s":     func(context.Context, *durable.Tx) { <-time.After(2 * time.Second) },
			"UNIQUE": func(_ context.Context, tx *durable.Tx) {
				_, _ = tx.Exec("INSERT OR ROLLBACK INTO item (name) VALUES ('first')")
			},
		} {
			err := errors.New("no result")
			var ended sync.WaitGroup
			ended.Go(func() {
				defer func() {
					if recover() != nil {
						err = errors.New("panic")
					}
				}()
				err = durable.Transact(t.Context(), live, func(ctx context.Context, tx *durable.Tx) error {
					_, _ = tx.Exec("INSERT INTO item (name) VALUES ('before')")
					tx.Emit("k", "before", 1)
					mistake(ctx, tx)
					_, _ = tx.Exec("INSERT INTO item (name) VALUES ('after')")
					return nil
				})
			})
			ended.Wait()

			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
			if err := execSQL(live, "UPDATE item SET at = NULL"); err != nil {
				t.Errorf("after %s: %v", want, err)
			}
			runs := selectText(t, live, "SELECT count(*) FROM run WHERE name <> '~node'")
			if names := itemNames(t, live); names != "first" || runs != "0" {
				t.Fatalf("%s has left the rows %s and %s runs", want, names, runs)
			}
		}
	})
}

func TestCancelledTransactionCommitsNothing(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables}, func(t *testing.T, n *durabletest.Node) {
		ctx, cancel := context.WithCancel(t.Context())
		var waiting sync.WaitGroup

		err := durable.Transact(ctx, n.Embedded(), func(_ context.Context, tx *durable.Tx) error {
			waiting.Go(func() {
				err := durable.Transact(ctx, n.Embedded(), func(context.Context, *durable.Tx) error { panic("it has run") })
				if !errors.Is(err, context.Canceled) {
					t.Errorf("the queued transaction returned %v", err)
				}
			})
			synctest.Wait()

			_, err := tx.Exec("INSERT INTO item (name) VALUES ('cancelled')")
			cancel()
			waiting.Wait()
			return err
		})
		if names := itemNames(t, n.Embedded()); !errors.Is(err, context.Canceled) || names != "first" {
			t.Errorf("the transaction returned %v, and the rows are %s", err, names)
		}
	})
}

// inOneGroup runs the transactions in order, so that they share a commit.
func inOneGroup(t *testing.T, n *node.Node, all ...func(context.Context, *durable.Tx) error) []error {
	errs := make([]error, len(all))
	var clients sync.WaitGroup
	err := durable.Transact(t.Context(), n, func(context.Context, *durable.Tx) error {
		for i, f := range all {
			clients.Go(func() { errs[i] = durable.Transact(t.Context(), n, f) })
			synctest.Wait()
		}
		return nil
	})
	clients.Wait()
	if err != nil {
		t.Error(err)
	}
	return errs
}

func TestTransactionSurvivesANeighbourThatEndsTheirCommit(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables, waitsForever}, func(t *testing.T, n *durabletest.Node) {
		runs := 0
		insert := func(query string) func(context.Context, *durable.Tx) error {
			return func(_ context.Context, tx *durable.Tx) error {
				runs++
				return tx.QueryRow(query).Scan(new(string))
			}
		}

		errs := inOneGroup(t, n.Embedded(),
			func(ctx context.Context, tx *durable.Tx) error {
				runs++
				name := []byte("innocent")
				_, err := tx.Exec("INSERT INTO item (name) VALUES (CAST(? AS TEXT))", name)
				clear(name)
				tx.Emit("k", "added", "innocent")
				return errors.Join(err, waitsForever.Start(ctx, tx, "a", ""))
			},
			insert("INSERT INTO item (name) VALUES ('innocent') RETURNING name"),
			insert("INSERT INTO item (name) VALUES ('random') RETURNING hex(randomblob(16))"),
			insert("INSERT INTO item (name) VALUES ('random') RETURNING name"), // it has seen a row that is then lost
			insert("INSERT OR ROLLBACK INTO item (name) VALUES ('first') RETURNING name"),
			insert("INSERT INTO item (name) VALUES ('later') RETURNING name"),
		)
		n.Advance(0)

		want := []error{nil, durable.ErrConstraint, node.ErrRolledBack, node.ErrRolledBack, durable.ErrConstraint, nil}
		if !slices.EqualFunc(errs, want, errors.Is) || errors.Is(errs[3], durable.ErrConstraint) || runs != len(want) {
			t.Errorf("%d functions have run, with the results %q", runs, errs)
		}
		if names := itemNames(t, n.Embedded()); names != "first innocent later" || len(n.Events()) != 1 {
			t.Errorf("the rows are %s, and the events %v", names, n.Events())
		}
		if status := n.Show("a").Status; status != "idle" {
			t.Errorf("the run is %s", status)
		}
	})
}

func TestRecordsOfOneCommitKeepTheirOrderAroundARefusedTransaction(t *testing.T) {
	t.Parallel()
	durabletest.Test(t, durable.App{shopTables}, func(t *testing.T, n *durabletest.Node) {
		emit := func(key string, number int) func(context.Context, *durable.Tx) error {
			return func(_ context.Context, tx *durable.Tx) (err error) {
				tx.Emit(key, "counted", number)
				if number == 0 { // it fails after its record has been appended
					_, err = tx.Exec("INSERT INTO part VALUES (9)")
				}
				return err
			}
		}

		errs := inOneGroup(t, n.Embedded(), emit("a", 1), emit("a", 2), emit("a", 0), emit("a", 3), emit("b", 4), emit("a", 5))
		if want := []error{nil, nil, durable.ErrConstraint, nil, nil, nil}; !slices.EqualFunc(errs, want, errors.Is) {
			t.Errorf("the results are %q", errs)
		}

		got := selectText(t, n.Embedded(), `SELECT group_concat(lsn || ':' || data, ' ' ORDER BY id) FROM outbox WHERE type = 'counted'`)
		if got != "2:1 3:2 4:3 2:4 5:5" {
			t.Errorf("the records are %s", got)
		}
	})
}

func TestStuckTransactionsDelayATimerByOneLimit(t *testing.T) {
	t.Parallel()
	water := durable.NewWorkflow("water", func(w *durable.Workflow, _ struct{}) (struct{}, error) {
		err := w.Sleep(10 * time.Second)
		for range 5 { // each needs another commit
			_, _ = durable.Run(w, "check", 0, func(context.Context, int) (int, error) { return 0, nil })
		}
		return struct{}{}, err
	})

	durabletest.Test(t, durable.App{shopTables, water}, func(t *testing.T, n *durabletest.Node) {
		n.Send("water", "bed", "start", nil)
		due := time.Now().Add(10 * time.Second)

		ctx, release := context.WithCancel(t.Context())
		live := n.Embedded()
		var stuck sync.WaitGroup
		for range 100 {
			stuck.Go(func() {
				_ = durable.Transact(ctx, live, func(context.Context, *durable.Tx) error { <-ctx.Done(); return nil })
			})
		}

		if _, err := water.Result(t.Context(), live, "bed"); err != nil {
			t.Error(err)
		}
		if late := time.Since(due); late > 1100*time.Millisecond {
			t.Errorf("the workflow has ended %s late", late)
		}
		release()
		stuck.Wait()
	})
}
