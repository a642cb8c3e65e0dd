package doctor

import (
	"context"
	"strings"

	"postrider/internal/sqlite"
)

// checkMigrations says what the next start would do with the program's migrations. It returns no finding if there are none.
func checkMigrations(ctx context.Context, store *sqlite.Store, migrations []sqlite.Migration) []Finding {
	if len(migrations) == 0 {
		return nil
	}

	plan, err := sqlite.PlanMigrations(ctx, store, migrations)
	if err != nil {
		return []Finding{failedCheck("migrations", err)}
	}
	if len(plan.Unknown) > 0 {
		return []Finding{{"migrations", StateWarn, "applied by a newer version: " + strings.Join(plan.Unknown, ", "),
			"check that this version of the program works with their tables"}}
	}
	if len(plan.Pending) == 0 {
		return []Finding{{"migrations", StateOK, "none is pending", ""}}
	}

	var names []string
	for _, m := range plan.Pending {
		names = append(names, m.Name)
	}
	return []Finding{{"migrations", StateOK, "pending until the next start: " + strings.Join(names, ", "), ""}}
}
