package query

import (
	"context"
	"database/sql"
	"strings"

	"postrider/executor/internal/calls"
	"postrider/internal/sqlite"
)

// CallName identifies a call in a list of suggestions.
type CallName struct{ ID, Run, Tool, Status string }

// CallNames lists the calls of all tenants whose IDs begin with prefix, newest first. If statuses is not empty, it lists only
// the unfinished calls that have one of them.
func CallNames(ctx context.Context, store *sqlite.Store, statuses []string, prefix string, limit int) (list []CallName, err error) {
	where := "c.ulid >= ?1 AND c.ulid < ?1 || '~' AND ?2 = ''"
	if len(statuses) > 0 {
		where = "c.id IN (SELECT id FROM call WHERE finished = 0) AND instr(c.ulid, ?1) = 1 AND instr(?2, c.status) > 0"
	}
	err = sqlite.EachRow(ctx, store, "list call IDs", "SELECT c.ulid, r.name, c.tool, c.status FROM call c CROSS JOIN run r ON r.id = c.run WHERE "+where+" ORDER BY c.ulid DESC LIMIT ?3",
		[]any{calls.NormalizeID(prefix), strings.Join(statuses, ","), limit}, func(rows *sql.Rows) error {
			var c CallName
			err := rows.Scan(&c.ID, &c.Run, &c.Tool, &c.Status)
			list = append(list, c)
			return err
		})
	return list, err
}
