package retention

import (
	"context"
	"database/sql"
	"fmt"
	"math"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

const (
	checkpointSizesSQL = `SELECT c.id, 64 + COALESCE(length(c.state), 0) + (
			SELECT COALESCE(sum(256 + length(k.args) + COALESCE(length(k.result), 0)), 0)
			FROM branch b
			CROSS JOIN call k ON k.run = b.run AND k.step = c.step
			WHERE b.id = c.branch
		)
		FROM checkpoint c
		WHERE c.id > ? AND c.id <= ?`

	inputSizesSQL = `SELECT i.id, 192 + length(i.data) + COALESCE(octet_length(i.error_detail), 0)
		FROM inbox i
		WHERE i.id > ? AND i.id <= ?`
)

// rowSizeQueries list the rows (?1, ?2] of the tables that have watermarks, with an estimate of their bytes. A shipment
// counts as the average number of records, with the size of its last one.
var rowSizeQueries = [3]string{
	checkpointSizesSQL + " ORDER BY c.id",
	inputSizesSQL + " ORDER BY i.id",
	`SELECT s.seq, (SELECT 160 + COALESCE(max(length(o.data)), 0) FROM ` + chain.Records.At("s.branch", "s.upto") + `) * max(1, min(
			COALESCE(s.upto - max(b.gone_lsn, b.fork_lsn), 1),
			(
				SELECT COALESCE(max(seq) FILTER (WHERE name = 'outbox') / max(seq) FILTER (WHERE name = 'ship_log'), 1)
				FROM sqlite_sequence
			)
		))
		FROM ship_log s
		LEFT JOIN branch b ON b.id = s.branch
		WHERE s.seq > ? AND s.seq <= ?
		ORDER BY s.seq`,
}

// nextWatermarksQuery selects the first stored watermarks beyond ?1 to ?3, or else the current ones, and whether it is those.
const nextWatermarksQuery = `SELECT * FROM (
		SELECT checkpoint, input, ship_seq, 0
		FROM age
		WHERE seen_us > 0 AND (checkpoint > ?1 OR input > ?2 OR ship_seq > ?3)
		ORDER BY seen_us LIMIT 1
	)
	UNION ALL
	SELECT ` + currentWatermarks + `, 1
	LIMIT 1`

// advance returns watermarks that are about a number of bytes later than from, and whether they have reached the present.
// Between two stored watermarks, it assumes that the tables have grown in proportion. No clock is involved, so the oldest
// rows come first even on a machine whose clock has been wrong.
func advance(ctx context.Context, store *sqlite.Store, from watermarks, bytes int64) (_ watermarks, all bool, err error) {
	at := [3]int64{from.checkpoint, from.input, from.ship}
	for bytes > 0 && !all {
		var next [3]int64
		err := store.Get(ctx, nextWatermarksQuery, []any{at[0], at[1], at[2]}, &next[0], &next[1], &next[2], &all)
		if err != nil {
			return from, false, fmt.Errorf("read retention watermarks: %w", err)
		}

		var total float64 // up to next, extrapolated from the first rows
		for i, query := range rowSizeQueries {
			last, size, err := sumRows(ctx, store, query, at[i], next[i], bytes)
			if err != nil {
				return from, false, err
			}
			total += float64(size) * float64(next[i]-at[i]) / float64(max(1, last-at[i]))
		}

		part := float64(bytes) / max(total, float64(bytes))
		for i := range at {
			at[i] += max(0, int64(math.Ceil(part*float64(next[i]-at[i]))))
		}
		bytes, all = bytes-int64(min(total, float64(bytes))), all && part == 1
	}

	return watermarks{checkpoint: at[0], input: at[1], ship: at[2]}, all, nil
}

// sumRows adds up the rows (from, to] until they reach limit. It returns the ID at which they do, or else to.
func sumRows(ctx context.Context, store *sqlite.Store, query string, from, to, limit int64) (last, sum int64, err error) {
	last = from
	err = sqlite.EachRow(ctx, store, "measure the oldest history", query, []any{from, to}, func(rows *sql.Rows) error {
		var size int64
		if err := rows.Scan(&last, &size); err != nil {
			return err
		}
		sum += size
		if sum >= limit {
			return sqlite.SkipRest
		}
		return nil
	})

	switch {
	case sqlite.IsDamage(err): // step over the page, without giving up all later history
		return min(to, last+maxBatchRows), limit, nil
	case sum < limit:
		return to, sum, err
	}
	return last, sum, err
}
