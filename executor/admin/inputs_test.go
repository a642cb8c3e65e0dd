package admin

import (
	"database/sql"
	"strings"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Each batch of dead letters is found by an index seek. Only the dead letters of a single run may be sorted.
func TestDeadLetterSelectionScansNoTable(t *testing.T) {
	t.Parallel()
	store := testkit.NewStore(t, sqlite.Options{})
	for _, s := range []Selection{{All: true}, {All: true, Tenant: "d"}, {Tenant: "d", Run: "r"}} {
		var detail string
		err := sqlite.EachRow(t.Context(), store, "explain", "EXPLAIN QUERY PLAN "+s.deadQuery(), []any{s.Tenant, s.Run, 0, "", 10}, func(rows *sql.Rows) error {
			err := rows.Scan(new(int), new(int), new(int), &detail)
			if strings.HasPrefix(detail, "SCAN") || strings.Contains(detail, "FOR ORDER BY") && s.Run == "" {
				t.Errorf("%+v: %s", s, detail)
			}
			return err
		})
		if err != nil || detail == "" {
			t.Errorf("%+v has no plan: %v", s, err)
		}
	}
}
