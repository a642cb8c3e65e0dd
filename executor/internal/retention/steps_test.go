package retention_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/internal/retention"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// A run may be rewound between the planning of a prune and its transaction. The stale plan must then change nothing.
func TestRewindInvalidatesAPrunePlan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			testkit.Must(t, err)
		}
		store := testkit.NewStore(t, sqlite.Options{})
		emit := agent.Func(func(context.Context, agent.Step) (agent.Effects, error) {
			return agent.Effects{Events: []agent.Event{{Type: "e"}}}, nil
		})
		e := executor.New(store, "n1", map[string]agent.Agent{"a": emit}, executor.Options{})
		done := make(chan error, 1)
		go func() { done <- e.Run(t.Context()) }()
		t.Cleanup(func() { must(nil, <-done) })
		synctest.Wait()
		tenSteps := func() {
			for range 10 {
				must(executor.Submit(t.Context(), store, executor.Input{Tenant: "d", Agent: "a", Run: "r", Type: "t", Data: []byte("{}")}))
			}
			e.Wake()
			synctest.Wait()
		}
		tenSteps()
		must(admin.Rewind(t.Context(), store, "d", "r", 5, ""))
		tenSteps()
		must(nil, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			_, _, err := tx.Exec(ctx, "UPDATE branch SET shipped = exportable, shipped_bytes = export_bytes")
			return err
		}))

		apply, truncations, err := retention.PlanPrune(t.Context(), store, 1, 2, 12)
		if err != nil || truncations == 0 {
			t.Fatalf("the plan truncates %d branches: %v", truncations, err)
		}
		must(admin.Rewind(t.Context(), store, "d", "r", 3, ""))
		var before, after int
		must(nil, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			const changes = "SELECT total_changes()"
			return errors.Join(tx.Get(ctx, changes, nil, &before), apply(ctx, tx), tx.Get(ctx, changes, nil, &after))
		}))
		if after != before {
			t.Errorf("the stale plan changed %d rows", after-before)
		}
	})
}
