package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Triggers stand in for a node on which every resumed run pauses again at once, and new runs keep pausing.
func TestResumeAllVisitsEachRunOnceInBatches(t *testing.T) {
	t.Parallel()
	const runs = 2*batchSize + 1
	store := testkit.NewStore(t, sqlite.Options{})
	err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		for i := range runs {
			_, id, err := tx.Exec(ctx, `INSERT INTO run (tenant, name, agent, live, gens, status, created_us, updated_us)
				VALUES ('t', ?, 'a', 0, 0, 'paused', 0, 0)`, fmt.Sprint("r", i))
			if err == nil {
				_, err = history.OpenBranch(ctx, tx, history.BranchStart{Run: id, Tenant: "t"})
			}
			if err != nil {
				return err
			}
		}
		_, _, err := tx.Exec(ctx, `CREATE TRIGGER pause AFTER INSERT ON audit BEGIN
			UPDATE run SET status = 'paused' WHERE status = 'ready';
			UPDATE audit SET at_us = (SELECT commit_seq FROM meta) WHERE id = new.id;
			INSERT INTO run (tenant, name, agent, live, gens, status, created_us, updated_us) VALUES ('t', 'new' || new.id, 'a', 0, 0, 'paused', 0, 0);
		END`)
		return err
	})
	testkit.Must(t, err)
	resumed, err := ResumeAll(t.Context(), store, "t", "", "fixed")
	if err != nil || len(resumed) != runs {
		t.Fatalf("resumed %d runs, want %d: %v", len(resumed), runs, err)
	}
	var audited, transactions int
	err = store.Get(t.Context(), "SELECT count(DISTINCT subject), count(DISTINCT at_us) FROM audit WHERE action = 'resume' AND detail = 'fixed'", nil, &audited, &transactions)
	if err != nil || audited != runs || transactions != 3 {
		t.Errorf("%d runs are audited in %d transactions, want %d in 3: %v", audited, transactions, runs, err)
	}
	if _, err := ResumeAll(t.Context(), store, "t", "", strings.Repeat("x", 1<<20)); err == nil {
		t.Error("an oversized reason was accepted")
	}
}
