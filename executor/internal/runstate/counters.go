package runstate

import (
	"context"

	"postrider/internal/sqlite"
)

// countStatusChange updates the counters of ended runs in table meta.
func countStatusChange(ctx context.Context, tx *sqlite.Tx, from, to string) error {
	change := func(status string) (n int64) {
		if to == status {
			n++
		}
		if from == status {
			n--
		}
		return n
	}

	done, failed := change(Done), change(Failed)
	if done == 0 && failed == 0 {
		return nil
	}

	return update(ctx, tx, "count finished runs",
		"UPDATE meta SET done_runs = done_runs + ?, failed_runs = failed_runs + ? WHERE id = 1", done, failed)
}
