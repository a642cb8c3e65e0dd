package inbox

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// handOverFixture is a store with two unassigned inputs: x for a durable route and y for a best-effort route. It records
// the phases of a hand-over, and serves as a transport without an outbox.
type handOverFixture struct {
	t                   *testing.T
	store               *sqlite.Store
	durable, bestEffort []int64 // the rows of x and y
	phases              []string
	beforeStatement     func()
}

func newHandOverFixture(t *testing.T) *handOverFixture {
	f := &handOverFixture{t: t, beforeStatement: func() {}}
	f.store = testkit.NewStore(t, sqlite.Options{BeforeStatement: func(statement string) error {
		f.beforeStatement()
		switch {
		case strings.Contains(statement, "INSERT INTO outbox"):
			f.phases = append(f.phases, "store")
		case strings.Contains(statement, "outcome = 'handed-over'") && strings.HasPrefix(statement, "UPDATE inbox"):
			f.phases = append(f.phases, "mark")
		}
		return nil
	}})
	f.must(f.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO route (agent, node, best_effort) VALUES ('a', 'n2', 0), ('b', 'n2', 1)")
		return err
	}))
	submit := func(agent, id string) []int64 {
		out, err := Submit(t.Context(), f.store, PlainWrite(f.store),
			Input{Tenant: "d", Agent: agent, Run: "r", ID: id, Type: "t", Data: []byte("{}")})
		f.must(err)
		return []int64{out.Row}
	}
	f.durable, f.bestEffort = submit("a", "x"), submit("b", "y")
	return f
}

func (f *handOverFixture) must(err error) {
	f.t.Helper()
	testkit.Must(f.t, err)
}

func (f *handOverFixture) notify() { f.phases = append(f.phases, "send") }

func (f *handOverFixture) Send(context.Context, *record.Record) error {
	f.notify()
	return nil
}

func (f *handOverFixture) wantValue(query, want string) {
	f.t.Helper()
	var got sql.NullString
	f.must(f.store.Get(f.t.Context(), query, nil, &got))
	if got.String != want {
		f.t.Errorf("%s: %q, want %q", query, got.String, want)
	}
}

// want checks the phases so far, the IDs that are still unassigned, and the commands in the outbox.
func (f *handOverFixture) want(phases, unassigned, commands string) {
	f.t.Helper()
	if got := strings.Join(f.phases, " "); got != phases {
		f.t.Errorf("phases %q, want %q", got, phases)
	}
	f.wantValue("SELECT group_concat(input_id, ' ' ORDER BY id) FROM inbox i WHERE run IS NULL AND "+PendingSQL, unassigned)
	f.wantValue("SELECT group_concat(concat_ws(' ', to_agent || '@' || to_node, to_run, input_id, data, 'hops', hops)) FROM outbox", commands)
}

func TestHandOverOrder(t *testing.T) {
	t.Parallel()
	t.Run("durable", func(t *testing.T) {
		f := newHandOverFixture(t)
		f.must(handOver(t.Context(), f.store, outboxTransport{f.notify}, f.durable))
		f.want("store mark send", "y", "a@n2 r x {} hops 1")
	})
	t.Run("best effort", func(t *testing.T) {
		f := newHandOverFixture(t)
		f.must(handOver(t.Context(), f.store, f, f.bestEffort))
		f.want("send mark", "x", "")
	})
	t.Run("each transport skips the other's inputs", func(t *testing.T) {
		f := newHandOverFixture(t)
		f.must(handOver(t.Context(), f.store, outboxTransport{f.notify}, f.bestEffort))
		f.must(handOver(t.Context(), f.store, f, f.durable))
		f.want("", "x y", "")
	})
	t.Run("best effort, send fails", func(t *testing.T) {
		f := newHandOverFixture(t)
		offline := errors.New("offline")
		_, err := NewForwarder(f.store, sqlite.Node{Name: "n1"}).Forward(t.Context(), func(context.Context, *record.Record) error { return offline })
		if !errors.Is(err, offline) {
			t.Errorf("Forward: %v", err)
		}
		f.want("", "x y", "")
		f.wantValue("SELECT concat_ws(' ', attempts, last_error, next_us > due_us) FROM inbox WHERE input_id = 'y'", "1 offline 1")
	})
	if _, ok := any(outboxTransport{}).(durableTransport); !ok {
		t.Error("outboxTransport is not durable")
	}
	if _, ok := any(directTransport{}).(durableTransport); ok {
		t.Error("directTransport claims to be durable")
	}
}

// A reader that scans between any two statements of a hand-over finds the input in either the inbox or the outbox.
func TestScanDuringAHandOverFindsTheInput(t *testing.T) {
	t.Parallel()
	f := newHandOverFixture(t)
	scans := 0
	f.beforeStatement = func() {
		scans++
		rows, scanErr := new(cursor).next(t.Context(), f.store, "i.input_id = 'x'", 10)
		commands, drainErr := outbox.New(f.store, "n1").Drain(t.Context(), "", new(outbox.Cursor), 10)
		if found, err := len(rows)+len(commands), errors.Join(scanErr, drainErr); err != nil || found != 1 {
			t.Errorf("scan %d: the input is in %d places, %v", scans, found, err)
		}
	}
	_, err := NewRouter(f.store, f.beforeStatement).RouteBatch(t.Context())
	f.must(err)
	if scans < 8 {
		t.Errorf("only %d scans", scans)
	}
	f.want("store mark", "y", "a@n2 r x {} hops 1")
}
