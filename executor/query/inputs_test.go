package query

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// FindInput searches several places for a generated ID. It finds an input that moves between them during the search.
func TestFindInputWhileItMoves(t *testing.T) {
	t.Parallel()
	t.Run("to another node", func(t *testing.T) { synctest.Test(t, findWhileRouted(0)) })
	t.Run("to a local run", func(t *testing.T) { synctest.Test(t, findWhileRouted(1)) })
}

// findWhileRouted routes an unassigned input at each point of FindInput in turn. hosted is the value of
// agent.hosted by then.
func findWhileRouted(hosted int) func(*testing.T) {
	return func(t *testing.T) {
		writer := testkit.NewStore(t, sqlite.Options{})
		reader := testkit.OpenStore(t, writer.Path(), "", sqlite.Options{ReadOnly: true})
		exec := func(statement string, args ...any) {
			err := writer.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
				_, _, err := tx.Exec(ctx, statement, args...)
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
		exec("INSERT INTO route (agent, node, best_effort) VALUES ('a', 'n2', 0)")
		exec("INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('a', 'go', 0, 0, 0)")
		for call := int64(1); ; call++ {
			exec("UPDATE agent SET hosted = 0")
			sent, err := inbox.Submit(t.Context(), writer, inbox.PlainWrite(writer), inbox.Input{Tenant: "d", Agent: "a", Run: fmt.Sprint("r", call), Type: "t", Data: []byte("{}")})
			testkit.Must(t, err)
			var routed atomic.Bool
			ctx := testkit.OnDoneCall(t.Context(), call, func() {
				exec("UPDATE agent SET hosted = ?", hosted)
				if _, err := inbox.NewRouter(writer, func() {}).RouteBatch(t.Context()); err != nil {
					t.Error(err)
				}
				routed.Store(true)
			})
			in, err := FindInput(ctx, reader, sent.Tenant, sent.Run, sent.ID)
			synctest.Wait() // database/sql also calls Done from goroutines of its own
			if err != nil || in.Row != sent.Row {
				t.Fatalf("routed at call %d: found row %d, want %d: %v", call, in.Row, sent.Row, err)
			}
			if !routed.Load() {
				return
			}
		}
	}
}

func TestInputsRejectsAnUnusableFilter(t *testing.T) {
	t.Parallel()
	ctx, store := t.Context(), testkit.NewStore(t, sqlite.Options{})
	err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO agent (name, kind, hosted, first_us, last_us) VALUES ('a', 'go', 1, 0, 0)")
		return err
	})
	if err == nil {
		_, err = inbox.Submit(ctx, store, inbox.PlainWrite(store), inbox.Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("{}")})
	}
	testkit.Must(t, err)
	for _, f := range []InputFilter{
		{Limit: 1},
		{Limit: 1, States: []string{"unknown"}},
		{Limit: -1, States: []string{InputPending}},
	} {
		if _, _, err := Inputs(ctx, store, f); !errors.Is(err, validate.ErrInvalid) {
			t.Errorf("%+v: %v", f, err)
		}
	}
	if list, _, err := Inputs(ctx, store, InputFilter{Limit: 1, States: []string{"unknown", InputPending}}); err != nil || len(list) != 1 {
		t.Errorf("filter with an unknown and a known state: got %+v, %v; want 1 input", list, err)
	}
}
