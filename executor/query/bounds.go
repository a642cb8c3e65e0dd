package query

import (
	"context"
	"fmt"

	"postrider/internal/sqlite"
)

// Bounds says which of the settings that limit the size of the database were in effect when the node last started.
type Bounds struct {
	// These fields say whether retention deletes old steps, shipped records, finished runs and idle runs.
	Steps, Shipped, Finished, Idle bool

	Backlog bool  // whether the number of pending records is limited
	MinFree int64 // as in executor.Limits
}

// ReadBounds reads the settings that the node has stored, so it works in any process.
//
// Nodes of schema version 3 stored no retention settings, and by default deleted only shipped records. ReadBounds
// assumes that default until a newer node has run, which it recognizes by the size sample that such a node stores when
// it starts.
func ReadBounds(ctx context.Context, store *sqlite.Store) (b Bounds, err error) {
	err = store.Get(ctx, `SELECT
			keep_steps > 0 OR keep_for_us > 0,
			keep_shipped_us > 0 OR NOT EXISTS (SELECT 1 FROM size_sample),
			keep_finished_us > 0,
			keep_idle_us > 0,
			max_backlog > 0,
			min_free
		FROM meta
		WHERE id = 1`,
		nil, &b.Steps, &b.Shipped, &b.Finished, &b.Idle, &b.Backlog, &b.MinFree)
	if err != nil {
		return Bounds{}, fmt.Errorf("read retention settings: %w", err)
	}
	return b, nil
}
