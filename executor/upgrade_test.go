package executor

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

// A node continues from a schema 1 database where the old node stopped.
func TestNodeContinuesFromASchema1Database(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "node.db")
	createSchema1Database(t, path)
	synctest.Test(t, func(t *testing.T) {
		// The old node stopped a minute ago.
		const last = 1796058084173101
		w, d := newFakeMachine(time.UnixMicro(last).Add(time.Minute)), &stepTimes{start: time.Now()}
		agents := map[string]agent.Agent{}
		for _, name := range []string{"a", "broken", "busy", "retry"} {
			agents[name] = agent.Func(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
				d.record(s.Run + " " + s.Input.ID)
				return scripted(ctx, s)
			})
		}
		o := Options{Poll: 10 * time.Second}
		n := newNodeOn(t, w, dir, agents, o)
		if got := n.Value("SELECT node || ' ' || epoch || ' ' || client_id FROM meta"); got != "n1 1796058085 postrider-n1-PI2DGVHAEZ" {
			t.Errorf("got node, epoch and client ID %s, want those of the old database", got)
		}
		paused, plain := n.Show("paused"), n.Exported("plain")
		if paused.Status != "paused" || paused.LastError != "no such luck" || len(plain) != 4 {
			t.Errorf("paused run %+v, records %q", paused.RunInfo, plain)
		}
		n.start(t)
		advance(time.Minute)
		d.want(t, "pending 1 0s", "hand 1 0s")
		n.MustBe("pending", "idle", `{"kept": 12345678901234567890}`)
		for id, dup := range map[string]bool{"3": true, "4": false} {
			data := map[string]string{
				"3": `{"commands":[{"agent":"billing@hq","run":"inv-7","type":"charge","id":"c-1","data":{"sum":0.10}}]}`,
				"4": `{"state": 5}`,
			}[id]
			if out, err := n.TrySend("a", "plain", id, data); err != nil || out.Duplicate != dup {
				t.Errorf("input %s sent again: %+v, %v", id, out, err)
			}
		}
		if _, err := n.TrySend("a", "done", "2", "{}"); err == nil {
			t.Error("a done run accepted an input")
		}
		advance(57 * time.Minute) // the hour began a minute before the bubble did
		d.want(t, "pending 1 0s", "hand 1 0s", "plain 4 1m0s")
		advance(2 * time.Minute)
		d.want(t, "pending 1 0s", "hand 1 0s", "plain 4 1m0s", "timers pr:n1/d/timers/soon 58m0s", "busy 1 58m0s")
		advance(time.Hour)
		dead := n.Value(`SELECT group_concat(run_name || ' ' || input_id || ' ' || reason, ', ')
			FROM inbox WHERE outcome = 'dead' AND ended_us > ?`, int64(last))
		if dead != "timers pr:n1/d/timers/brief expired before its step" {
			t.Errorf("dead letters: %s", dead)
		}
		if got := n.Show("paused"); got.Status != "paused" || got.Pending != 1 {
			t.Errorf("the paused run is %s with %d inputs", got.Status, got.Pending)
		}
		if in := n.Show("timers"); in.Status != "waiting" || in.Pending != 1 {
			t.Errorf("run timers: %+v", in.RunInfo)
		}
		if got := n.Rewind("rewound", 1); got.Gen != 3 {
			t.Errorf("a rewind opened gen %d, want 3", got.Gen)
		}
		if got := n.Value("SELECT min(id) FROM inbox WHERE id > 17"); got != "31" {
			t.Errorf("the first new input has row %s, want 31: row IDs must not be reused", got)
		}
	})
}

// createSchema1Database creates a database as a node with schema 1 left it.
func createSchema1Database(t *testing.T, path string) {
	t.Helper()
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join("..", "testdata", "stored", "schema", name))
		testkit.Must(t, err)
		return string(b)
	}
	db, err := sql.Open("sqlite", path)
	testkit.Must(t, err)
	for _, text := range []string{"PRAGMA auto_vacuum = INCREMENTAL", "PRAGMA journal_mode = WAL",
		read("node-1.sql"), read("node-1-rows.sql"),
		"PRAGMA application_id = 0x50535452", "PRAGMA user_version = 1"} {
		if _, err := db.ExecContext(t.Context(), text); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Must(t, errors.Join(db.Close(), os.WriteFile(path+".epoch", []byte(`{"epoch":1796058085,"instance":"X"}`), 0o600)))
}
