package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

const (
	observedNow = sqlite.ObservedNowSQL

	currentWatermarks = `COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'checkpoint'), 0),
		COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'inbox'), 0),
		COALESCE((SELECT seq FROM sqlite_sequence WHERE name = 'ship_log'), 0)`

	// recentWatermarksQuery is true if the newest watermarks are younger than ?2 if they are still current, or else ?3.
	recentWatermarksQuery = `SELECT COALESCE(
			(
				SELECT seen_us > ` + observedNow + ` - iif(
					(checkpoint, input, ship_seq) = (` + currentWatermarks + `), ?2, ?3
				)
				FROM age
				WHERE seen_us = (SELECT max(seen_us) FROM age)
			),
			0
		)`
)

// watermarks are the highest row IDs of the large tables at one time.
type watermarks struct{ checkpoint, input, ship int64 }

// recordWatermarks stores the current watermarks. While they move, it does so often enough that rows barely outlive
// their retention. Otherwise it does so hourly, because only transactions record that time has passed.
func (c *Cleaner) recordWatermarks(ctx context.Context) error {
	var recent bool
	interval := min(time.Hour, c.shortestWindow()/64)
	if c.budget.Grace > 0 {
		interval = min(interval, pollGrace/2)
	}
	err := c.store.Get(ctx, recentWatermarksQuery,
		[]any{c.store.SteadyUS(), time.Hour.Microseconds(), interval.Microseconds()}, &recent)
	if err != nil {
		return fmt.Errorf("record retention watermarks: %w", err)
	}
	if recent {
		return nil
	}

	err = c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `INSERT OR REPLACE INTO age (seen_us, checkpoint, input, ship_seq)
			SELECT `+observedNow+`, `+currentWatermarks,
			tx.SteadyUS)
		if err != nil {
			return err
		}

		// One row a day is kept permanently, so that a longer period or a disk budget takes effect as soon as it is set.
		p := &c.policy
		longest := max(p.DedupWindow, p.KeepShipped, p.KeepFor, p.KeepFinished, p.KeepIdle).Microseconds()
		_, _, err = tx.Exec(ctx, `DELETE FROM age
			WHERE seen_us < (SELECT max(seen_us) FROM age WHERE seen_us <= `+observedNow+` - ?2)
				AND seen_us / ?3 = (SELECT min(n.seen_us) FROM age n WHERE n.seen_us > age.seen_us) / ?3`,
			tx.SteadyUS, longest, (24 * time.Hour).Microseconds())
		return err
	})
	if err != nil {
		return fmt.Errorf("record retention watermarks: %w", err)
	}

	return nil
}

// watermarksAt returns the newest watermarks that are at least d old.
func (c *Cleaner) watermarksAt(ctx context.Context, d time.Duration) (at watermarks, err error) {
	err = c.store.Get(ctx, `SELECT checkpoint, input, ship_seq
		FROM age
		WHERE seen_us <= `+observedNow+` - ?2
		ORDER BY seen_us DESC LIMIT 1`,
		[]any{c.store.SteadyUS(), d.Microseconds()}, &at.checkpoint, &at.input, &at.ship)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return watermarks{}, fmt.Errorf("read retention watermarks: %w", err)
	}
	return at, nil
}
