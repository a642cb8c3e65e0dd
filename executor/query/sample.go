package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/executor/internal/history"
	"postrider/internal/series"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// SampleLineage reads the inputs, states or events of a branch's lineage for the console's charts, within a budget.
// source is "input", "state" or "event". The types of package series are not part of the stable API.
func SampleLineage(
	ctx context.Context, store *sqlite.Store, branch, source string, period series.Period, budget series.Budget,
	visit func(series.Record),
) (c series.Coverage, err error) {
	err = store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		r := &lineageReader{tx: tx, source: source}
		segments, pruned, err := r.segments(ctx, branch)
		if err != nil {
			return err
		}

		c, err = series.Sample(segments, period, budget, visit)
		c.Pruned = pruned && (c.KeptSinceUS == 0 || c.KeptSinceUS > period.Since)
		return err
	})
	if err != nil {
		return series.Coverage{}, fmt.Errorf("sample the %ss of branch %s: %w", source, branch, err)
	}
	return c, nil
}

// lineageReader reads one source of a lineage.
type lineageReader struct {
	tx     *sqlite.Snapshot
	source string

	// stateID is the checkpoint that state was read from. Consecutive steps often share it.
	stateID int64
	state   []byte
}

// lineageRangesQuery lists branch ?1 and its ancestors. Each has the range (fork, last] of the lineage's LSNs if ?2 is
// set, and otherwise of its steps, and the last position that retention has deleted.
const lineageRangesQuery = `WITH RECURSIVE up (id, parent, fork, last, gone) AS (
		SELECT b.id, b.parent, iif(?2, b.fork_lsn, b.fork_step), iif(?2, b.head_lsn, b.head_step),
			iif(?2, b.gone_lsn, r.oldest - 1)
		FROM branch b
		JOIN run r ON r.id = b.run
		WHERE b.ulid = ?1
		UNION ALL
		SELECT p.id, p.parent, iif(?2, p.fork_lsn, p.fork_step), min(u.fork, u.last), iif(?2, p.gone_lsn, u.gone)
		FROM up u
		JOIN branch p ON p.id = u.parent
	)
	SELECT id, fork, last, gone FROM up`

// segments returns the stored parts of a lineage, oldest first. pruned reports that retention has deleted others.
func (r *lineageReader) segments(ctx context.Context, branch string) (list []series.Segment, pruned bool, err error) {
	var start int64
	err = sqlite.EachRow(ctx, r.tx, "list branches", lineageRangesQuery, []any{branch, r.source == "event"},
		func(rows *sql.Rows) error {
			var id, last, gone int64
			if err := rows.Scan(&id, &start, &last, &gone); err != nil {
				return err
			}

			pruned = pruned || min(gone, last) > start
			read := func(low, high int64, visit func(series.Record) bool) error { return r.read(ctx, id, low, high, visit) }
			list = append(list, series.Segment{First: max(start, gone) + 1, Last: last, Read: read})
			return nil
		})

	slices.Reverse(list)
	return list, pruned || start > 0, err // if start is not 0, an ancestor is gone
}

// sampleQueries return the position, time, group, detail and data of the records of branch ?1, from position ?3 down
// to ?2. The last column is the checkpoint from which a state must be rebuilt, or 0. The queries do not sort, so a
// reader pays only for the rows that it takes.
var sampleQueries = map[string]string{
	// An input has the time at which it became due, because a run may work off a backlog much later.
	"input": `SELECT
			c.step,
			min(c.committed_us, COALESCE(i.arrived_us + max(0, COALESCE(i.due_us - i.received_us, 0)), c.committed_us)),
			COALESCE(i.type, ''),
			iif(i.source GLOB 'mqtt:*', substr(i.source, 6), ''),
			i.data,
			0
		FROM ` + chain.Steps.Range("?1", "?2 - 1", "?3") + `
		LEFT JOIN inbox i ON i.id = c.input`,

	"state": `SELECT
			c.step, c.committed_us, '', '', iif(c.codec = 1, c.state, NULL),
			CASE c.codec WHEN 0 THEN c.base_id WHEN 1 THEN 0 ELSE c.id END
		FROM ` + chain.Steps.Range("?1", "?2 - 1", "?3"),

	"event": `SELECT
			o.lsn, o.occurred_us, o.type, COALESCE(o.subject, ''),
			iif(o.kind = 1 AND o.type NOT GLOB 'postrider.*', o.data, NULL), 0
		FROM ` + chain.Records.Range("?1", "?2 - 1", "?3"),
}

func (r *lineageReader) read(ctx context.Context, branch, low, high int64, visit func(series.Record) bool) error {
	return sqlite.EachRow(ctx, r.tx, "read samples", sampleQueries[r.source], []any{branch, low, high},
		func(rows *sql.Rows) error {
			record, err := r.scan(ctx, rows)
			if err != nil {
				return err
			}
			if !visit(record) {
				return sqlite.SkipRest
			}
			return nil
		})
}

func (r *lineageReader) scan(ctx context.Context, rows *sql.Rows) (record series.Record, err error) {
	var checkpoint int64
	err = rows.Scan(&record.Position, &record.TimeUS, &record.Group, &record.Detail, &record.Data, &checkpoint)
	if err != nil {
		return record, err
	}
	if checkpoint == 0 {
		return record, nil
	}

	if checkpoint != r.stateID {
		var bases []history.Base
		r.state, bases, err = history.ReadState(ctx, r.tx, checkpoint)
		if err != nil && !errors.Is(err, history.ErrPruned) {
			return record, err
		}
		r.stateID = checkpoint
		record.Cost = int(history.ReadCost(bases))
	}
	record.Data = r.state
	return record, nil
}
