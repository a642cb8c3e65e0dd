package cli

import (
	"bytes"
	"context"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
)

// Tail prints each entry once, however often it polls. The clock is simulated, and each minute has 300 polls.
func TestTailPrintsEachEventOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.db")
	synctest.Test(t, func(t *testing.T) {
		store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema("n1", path), sqlite.Options{Create: true,
			Clocks: sqlite.Clocks{Uptime: func() time.Duration { return time.Since(time.Unix(0, 0)) }}})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		exec := func(query string) {
			t.Helper()
			err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error { _, _, err := tx.Exec(ctx, query); return err })
			if err != nil {
				t.Fatal(err)
			}
		}
		exec("INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('a', 'go', 1, 1, 1)")
		if _, err := executor.Submit(t.Context(), store, executor.Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("1"), Source: "cli"}); err != nil {
			t.Fatal(err)
		}
		exec("UPDATE run SET status = 'paused', last_error = 'why'")

		var out bytes.Buffer
		a := &app{Stdout: &out, Stderr: &out, db: path, tenant: "d", output: "table"}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- a.tail(ctx, tailFlags{Run: "r", Last: 10}) }()
		later := func(event, status int) {
			t.Helper()
			<-time.After(time.Minute)
			synctest.Wait()
			if e, s := strings.Count(out.String(), " rewind "), strings.Count(out.String(), " status "); e != event || s != status {
				t.Fatalf("%d rewinds, want %d; %d status lines, want %d:\n%s", e, event, s, status, out.String())
			}
		}
		later(0, 1)
		if _, err := admin.Rewind(t.Context(), store, "d", "r", 0, ""); err != nil {
			t.Fatal(err)
		}
		later(1, 1) // the status ready is not printed
		exec("UPDATE run SET status = 'paused', last_error = 'why', wake_us = NULL")
		later(1, 2) // a new pause is printed even though its reason is the same
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if strings.Count(out.String(), "TIME") != 1 {
			t.Errorf("%q", out.String())
		}
	})
}
