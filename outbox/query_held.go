package outbox

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// heldSpansSQL selects the first pending record of ?1 held branches, as spans.
const heldSpansSQL = `SELECT id, shipped, shipped + 1, 0, 'pending withheld' FROM branch INDEXED BY branch_held
	WHERE hold_us IS NOT NULL AND shipped < exportable ORDER BY backlog_id LIMIT ?1`

// Held returns the first pending record of up to limit held branches, oldest backlog first. A branch is held while that record
// is on probation after repeated failed deliveries.
func (o *Outbox) Held(ctx context.Context, limit int) (list []Listed, err error) {
	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		spans, err := readSpans(ctx, tx, heldSpansSQL, max(limit, 0))
		for i := 0; i < len(spans) && err == nil; i++ {
			var first []Listed
			s := spans[i]
			first, err = Filter{}.scan(ctx, tx, listQuery(chunkOfSpan), s.states, s.branch, s.lo, s.hi)
			list = append(list, first...)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list held records: %w", err)
	}
	o.toWallClock(list)
	return list, nil
}
