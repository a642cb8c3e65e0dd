//go:build browser

package browsertest

import (
	"context"
	"testing"

	"postrider/internal/sqlite"
)

func TestSearchContinuesToALateMatch(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("a-needle", "noted", "{}")
	n.send("z-needle", "noted", "{}")
	// The search needs three requests. Creating these runs with inputs would take too long, so they share the first run's branch.
	must(t, n.Store().Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `WITH RECURSIVE numbers (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < 10500)
			INSERT INTO run (tenant, name, agent, status, live, gens, created_us, updated_us)
			SELECT tenant, 'hay-' || i, agent, 'idle', live, gens, created_us, updated_us FROM numbers, run WHERE name = 'a-needle'`)
		return err
	}))
	b := newTab(t, n.origin)
	b.open("/runs")
	b.fill("Name contains", "needle")
	b.follow("Apply")
	b.see(wholePage, "z-needle")
	b.refresh()
	b.see(wholePage, "a-needle", "z-needle")
	equal(t, "the number of rows", eval[int](b, `document.querySelectorAll("tbody tr").length`), 2)
	b.follow("z-needle")
	b.see("Timeline", "Step 1")
}
