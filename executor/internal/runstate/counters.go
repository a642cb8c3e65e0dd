package runstate

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// CountStatusChange updates the counters of finished runs in table meta. Every transaction that changes a run's status
// to or from done or failed must call it. It does nothing for other changes.
func CountStatusChange(ctx context.Context, tx *sqlite.Tx, from, to string) error {
	change := func(status string) (n int64) {
		if to == status {
			n++
		}
		if from == status {
			n--
		}
		return n
	}

	done, failed := change("done"), change("failed")
	if done == 0 && failed == 0 {
		return nil
	}

	_, _, err := tx.Exec(ctx, "UPDATE meta SET done_runs = done_runs + ?, failed_runs = failed_runs + ? WHERE id = 1",
		done, failed)
	if err != nil {
		return fmt.Errorf("count finished runs: %w", err)
	}
	return nil
}
