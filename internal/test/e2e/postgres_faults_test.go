//go:build faults

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/pgtest"
	"postrider/internal/test/testkit"
)

// sinkRows returns the number of rows in postrider.events, or 0 if it cannot be read.
func sinkRows(db *pgtest.Database) (n int) {
	if rows, err := db.TryRows("SELECT count(*) FROM postrider.events"); err == nil {
		n, _ = strconv.Atoi(rows[0])
	}
	return n
}

func TestFoldKilledWhileItWritesToPostgres(t *testing.T) {
	t.Parallel()
	const runs, events, total = 50, 20_000, 20_050
	bin, db, foldDB := binary(t), pgtest.Start(t).CreateDatabase(t), filepath.Join(t.TempDir(), "f.db")
	_, broker := mosquitto(t)
	n := benchtest.Backlog(t, runs, events, sqlite.Options{})
	benchtest.Must(t, n.Store.Close())
	addr := mqtttest.Port(t)
	args := []string{"fold", "--broker", broker, "--db", foldDB, "--listen", addr, "--keep-for", "1ms", "--postgres", db.URL}
	fold := spawn(t, bin, args...)
	awaitReady(t, addr)
	spawn(t, bin, "relay", "--broker", broker, "--db", n.Store.Path())
	for written := 0; written < total; written = sinkRows(db) {
		testkit.Eventually(t, "more rows are written", func() bool { return sinkRows(db) > min(written+total/10, total-1) })
		fold.stop(syscall.SIGKILL)
		fold = spawn(t, bin, args...)
	}
	awaitReady(t, addr)
	want := []string{fmt.Sprintf("%d|%d|t", runs, total)}
	if got := db.Rows(t, "SELECT count(*), sum(n), bool_and(n = last) FROM (SELECT count(*) n, max(lsn) last FROM postrider.events GROUP BY run) r"); !slices.Equal(got, want) {
		t.Errorf("runs, events, and whether they have no gaps: %v, want %v", got, want)
	}
	var v struct {
		Against  struct{ Faults *int }
		Postgres map[string]any
	}
	out := output(t, bin, "fold", "verify", "--db", foldDB, "--postgres", db.URL, "--against", n.Store.Path(), "-o", "json")
	if err := json.Unmarshal([]byte(out), &v); err != nil || v.Against.Faults == nil || v.Postgres["faults"] != 0.0 || v.Postgres["pending"] != 0.0 {
		t.Errorf("fold verify: %v\n%s", err, out)
	}
}

func TestPostgresFromTheCommandLine(t *testing.T) {
	t.Parallel()
	bin, pg, dir := binary(t), pgtest.Start(t), t.TempDir()
	db, foldDB, nodeDB, addr := pg.CreateDatabase(t), filepath.Join(dir, "f.db"), filepath.Join(dir, "n.db"), mqtttest.Port(t)
	_, broker := mosquitto(t)
	var log testkit.Log
	startWith := func(url string, more ...string) *process {
		cmd := exec.Command(bin, append([]string{"fold", "--broker", broker, "--db", foldDB, "--listen", addr}, more...)...)
		cmd.Env, cmd.Stderr = append(os.Environ(), "POSTRIDER_POSTGRES="+url), &log
		return spawnCmd(t, cmd)
	}
	awaitPage := func(path string, texts ...string) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprint(path, " has ", texts), func() bool {
			code, body, err := testkit.Fetch(t.Context(), "http://"+addr+path)
			log.Write(body)
			return err == nil && code == 200 && !slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(string(body), s) })
		})
	}
	send := func() { output(t, bin, "send", "counter", "r", "--db", nodeDB) }
	verify := func(wantCode int, texts ...string) {
		t.Helper()
		cmd := exec.Command(bin, "fold", "verify", "--db", foldDB, "--postgres", db.URL)
		out, _ := cmd.CombinedOutput()
		log.Write(out)
		words := strings.Join(strings.Fields(string(out)), " ")
		if cmd.ProcessState.ExitCode() != wantCode || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(words, s) }) {
			t.Errorf("fold verify: %v, want exit code %d and %q\n%s", cmd.ProcessState, wantCode, texts, out)
		}
	}

	fold := startWith(db.URL)
	awaitReady(t, addr)
	spawn(t, bin, "serve", "--node", "n", "--agent", "counter=go:counter", "--db", nodeDB, "--broker", broker)
	testkit.Eventually(t, "an input is accepted", func() bool { return succeeds(t, bin, "send", "counter", "r", "--db", nodeDB) })
	awaitPage("/metrics", "postrider_postgres_inserted_rows_total 2\n")
	fold.stop(syscall.SIGTERM)
	verify(0, "same 2 pending 0")
	db.Exec(t, "DELETE FROM postrider.events WHERE lsn = 2")
	verify(1, "missing 1", "missing default n r", "1 differences from PostgreSQL at "+pg.Addr)
	db.Exec(t, "UPDATE postrider.partitions SET cursor = ''")

	// The fold's own record says that PostgreSQL has two events. It must not prune them before it has checked.
	pg.Stop(t)
	fold = startWith(db.URL, "--keep-for", "1ms")
	send()
	awaitPage("/readyz", `"degraded"`, "connection refused", "1 changes behind")
	awaitPage("/metrics", "postrider_postgres_up 0\n", "postrider_postgres_pending_changes 1\n", "postrider_fold_pruned_events_total 0\n")
	verify(1, "connection refused")
	pg.Restart(t)
	awaitPage("/metrics", "postrider_fold_pruned_events_total 3\n")
	awaitReady(t, addr)
	verify(0, "same 0 pending 0 only_postgres 3")
	fold.stop(syscall.SIGTERM)

	fold = startWith("", "--keep-for", "1ms")
	send()
	awaitPage("/metrics", "postrider_fold_records_total 1\n")
	fold.stop(syscall.SIGTERM)
	verify(0, "pending 1")
	if log.Count("--postgres off") != 1 {
		t.Errorf("no warning that retention is held back:\n%s", &log)
	}
	startWith("off", "--keep-for", "1ms")
	awaitPage("/metrics", "postrider_fold_pruned_events_total 1\n")
	verify(1, "missing 1")
	if log.Count(pg.Password) > 0 {
		t.Error("the password was printed")
	}
}

func TestTruncatedTableIsRefilledBeforePruning(t *testing.T) {
	t.Parallel()
	const events, total = 100, 101
	bin, db, foldDB := binary(t), pgtest.Start(t).CreateDatabase(t), filepath.Join(t.TempDir(), "f.db")
	_, broker := mosquitto(t)
	n := benchtest.Backlog(t, 1, events, sqlite.Options{})
	benchtest.Must(t, n.Store.Close())
	addr := mqtttest.Port(t)
	args := []string{"fold", "--broker", broker, "--db", foldDB, "--listen", addr, "--postgres", db.URL}
	awaitPage := func(path, text string) {
		t.Helper()
		testkit.Eventually(t, path+" has "+text, func() bool {
			_, body, err := testkit.Fetch(t.Context(), "http://"+addr+path)
			return err == nil && strings.Contains(string(body), text)
		})
	}

	fold := spawn(t, bin, args...)
	awaitReady(t, addr)
	spawn(t, bin, "relay", "--broker", broker, "--db", n.Store.Path())
	testkit.Eventually(t, "the rows are written", func() bool { return sinkRows(db) == total })
	fold.stop(syscall.SIGTERM)

	db.Exec(t, "TRUNCATE postrider.events")
	spawn(t, bin, append(args, "--keep-for", "1ms")...)
	awaitPage("/metrics", fmt.Sprintf("postrider_fold_pruned_events_total %d\n", total))
	if got := sinkRows(db); got != total {
		t.Fatalf("PostgreSQL has %d rows after pruning, want %d", got, total)
	}
	awaitReady(t, addr)

	db.Exec(t, "TRUNCATE postrider.events")
	awaitPage("/readyz", fmt.Sprintf("pruned events are missing: %d", total))
	db.Exec(t, "UPDATE postrider.missing SET accepted = true")
	awaitReady(t, addr)
	output(t, bin, "fold", "verify", "--db", foldDB, "--postgres", db.URL)
}
