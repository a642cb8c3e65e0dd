package inbox

import (
	"database/sql"
	"strings"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Each page of a pass starts where the last one has ended, even within the queue of one run.
func TestSweeperSeeks(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	for statement, seek := range map[string]string{
		sweepUnassignedSQL: "inbox_pending (run=? AND due_us>?)",
		sweepAssignedSQL:   "inbox_pending ((run,due_us)>(?,?))",
	} {
		var plan string
		err := sqlite.EachRow(t.Context(), store, "explain", "EXPLAIN QUERY PLAN "+statement, []any{1, 1, 1, 1},
			func(rows *sql.Rows) error {
				var detail string
				err := rows.Scan(new(int), new(int), new(int), &detail)
				plan += detail + "\n"
				return err
			})
		if err != nil || !strings.Contains(plan, seek) || strings.Contains(plan, "SCAN") || strings.Contains(plan, "TEMP") {
			t.Errorf("want %s, got %v and\n%s", seek, err, plan)
		}
	}
}
