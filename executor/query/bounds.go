package query

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// Bounds says which of the settings that limit the size of the database were in effect when the node last started.
type Bounds struct {
	// These fields say whether retention deletes old steps, shipped records, finished runs and idle runs.
	Steps, Shipped, Finished, Idle bool

	Backlog bool  // whether the number of pending records is limited
	MinFree int64 // as in executor.Limits

	MaxDisk int64 // the disk budget in bytes; 0: none
	// Capacity is the size of the data from which the budget deletes history, and Used is its present size, in bytes.
	Capacity, Used int64
	// History is the time from the oldest step that the budget has left to the last write.
	History            time.Duration
	OverBudget         string // why the budget is exceeded, as last stored
	DeletedDeadLetters int64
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

	budget, err := setup.ReadBudget(ctx, store)
	if err != nil {
		return Bounds{}, err
	}
	b.MaxDisk = budget.Bytes
	b.Capacity = budget.Capacity
	b.OverBudget = budget.Warning
	b.DeletedDeadLetters = budget.DeadLetters

	// The first step's own time is more precise, but its clock may have been wrong. The watermarks before it give a limit.
	err = store.Get(ctx, `SELECT `+sqlite.UsedBytesSQL+`, 1000 * max(0, min(
			clock_us - COALESCE(
				(SELECT committed_us FROM checkpoint WHERE id > ?1 ORDER BY id LIMIT 1),
				(SELECT arrived_us FROM inbox WHERE id > ?2 ORDER BY id LIMIT 1),
				clock_us
			),
			iif(keep_for_us > 0 AND keep_steps = 0, keep_for_us, clock_us),
			steady_us - skip_us - COALESCE((SELECT max(seen_us) FROM age WHERE checkpoint <= ?1 AND input <= ?2), 0)
		))
		FROM meta
		WHERE id = 1`,
		[]any{budget.Horizon[0], budget.Horizon[1]}, &b.Used, &b.History)
	if err != nil {
		return Bounds{}, fmt.Errorf("find the oldest step: %w", err)
	}
	return b, nil
}
