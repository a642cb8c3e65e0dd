package retention

import (
	"context"
	"math"

	"postrider/internal/sqlite"
)

// PlanPrune plans the pruning of a run's steps below limit. It returns the plan's transaction and the number of branches
// that it would truncate.
func PlanPrune(ctx context.Context, store *sqlite.Store, run, live, limit int64) (apply sqlite.Unit, truncations int, err error) {
	p := &prunePlan{run: run, live: live, limit: limit}
	err = p.plan(ctx, store, math.MaxInt64)
	return p.apply, len(p.truncate), err
}
