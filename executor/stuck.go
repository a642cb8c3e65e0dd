package executor

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// Stuck is what may not go on without a person, in all tenants; outbox.Stats has the dead and unreceipted records.
type Stuck struct {
	Paused     int64 // runs
	DeadInputs int64
	Held       int64 // branches that wait with a record which the broker has not taken several times
}

// CountStuck counts it.
func CountStuck(ctx context.Context, store *sqlite.Store) (s Stuck, err error) {
	err = store.Get(ctx, `SELECT (SELECT count(*) FROM run WHERE status = 'paused'), (SELECT count(*) FROM inbox WHERE outcome = 'dead'),
		(SELECT count(*) FROM branch WHERE hold_us IS NOT NULL AND shipped < exportable)`, nil, &s.Paused, &s.DeadInputs, &s.Held)
	if err != nil {
		return Stuck{}, fmt.Errorf("count what is stuck: %w", err)
	}
	return s, nil
}
