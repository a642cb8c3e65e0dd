package runstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

// The events of this file keep table postrider_place: which runs of a workflow with a concurrency limit hold a place, and
// in which order the others wait. A waiting run is idle, so no scan reads it. The limit is in table agent, because
// another process can end a run, and must then pass its place on.

// pendingInput is true if inbox row i is pending.
const pendingInput = "i.consumed_branch IS NULL AND i.cancelled_branch IS NULL AND i.ended_us IS NULL"

// AwaitsPlaceSQL is true if run r waits for a place. A row outlasts a start that was dropped, until its turn.
const AwaitsPlaceSQL = `EXISTS (
	SELECT 1 FROM postrider_place p
	WHERE p.run = r.id AND p.held_us IS NULL
		AND (p.start IS NULL OR EXISTS (SELECT 1 FROM main.inbox i WHERE i.id = p.start AND ` + pendingInput + `)))`

const deletePlaceSQL = "DELETE FROM postrider_place WHERE run = ?1"

// dueStartSQL is the inbox row of the first start of run r that is due at steady time ?1, or NULL.
const dueStartSQL = `(
	SELECT i.id FROM inbox i INDEXED BY inbox_pending
	WHERE i.run = r.id AND i.due_us <= ?1 AND i.type = 'start' AND ` + pendingInput + `
	ORDER BY i.due_us, i.id LIMIT 1)`

// HoldsPlace reports whether a run holds a place.
func HoldsPlace(ctx context.Context, tx *sqlite.Tx, run int64) (holds bool, err error) {
	const query = "SELECT EXISTS (SELECT 1 FROM postrider_place WHERE run = ? AND held_us IS NOT NULL)"
	if err := tx.Get(ctx, query, []any{run}, &holds); err != nil {
		return false, fmt.Errorf("read the place of run %d: %w", run, err)
	}
	return holds, nil
}

// DueStart returns the inbox row of a run's first due start, or 0.
func DueStart(ctx context.Context, tx *sqlite.Tx, run int64) (row int64, err error) {
	const query = "SELECT COALESCE(" + dueStartSQL + ", 0) FROM run r WHERE r.id = ?2"
	if err := tx.Get(ctx, query, []any{tx.SteadyUS, run}, &row); err != nil {
		return 0, fmt.Errorf("find the start of run %d: %w", run, err)
	}
	return row, nil
}

// queueStartsSQL queues each run of agent ?2 that has a due start and no row, in the order of those starts.
const queueStartsSQL = `INSERT INTO postrider_place (run, agent, start)
	SELECT r.id, ?2, s.id
	FROM (
		SELECT id FROM run INDEXED BY run_wake WHERE status IN ('ready', 'waiting') AND agent = ?2 AND wake_us <= ?1
		UNION ALL
		SELECT id FROM run INDEXED BY run_running WHERE status = 'running' AND agent = ?2
	) r
	CROSS JOIN inbox s ON s.id = ` + dueStartSQL + `
	WHERE NOT EXISTS (SELECT 1 FROM postrider_place WHERE run = r.id)
	ORDER BY s.due_us, s.id`

// RequestPlace queues a run that holds no place, unless it is queued already, and hands out the free places. start is
// the result of DueStart, or 0 for a run that has started earlier.
func RequestPlace(ctx context.Context, tx *sqlite.Tx, run int64, agent string, start int64) error {
	var queued bool
	err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM postrider_place WHERE run = ? AND start IS ?)",
		[]any{run, sqlite.NullIfZero(start)}, &queued)
	if err != nil {
		return fmt.Errorf("read the place of run %d: %w", run, err)
	}

	if !queued {
		if err := enqueue(ctx, tx, run, agent, start); err != nil {
			return err
		}
	}
	return fillPlaces(ctx, tx, agent)
}

// enqueue adds a run to the queue. Workers claim their runs in any order, so it also adds all others with a due start.
func enqueue(ctx context.Context, tx *sqlite.Tx, run int64, agent string, start int64) error {
	if err := update(ctx, tx, "leave the queue", deletePlaceSQL, run); err != nil {
		return err
	}
	if err := update(ctx, tx, "queue starts", queueStartsSQL, tx.SteadyUS, agent); err != nil {
		return err
	}
	return update(ctx, tx, "queue run", `INSERT INTO postrider_place (run, agent, start) VALUES (?1, ?2, ?3)
		ON CONFLICT (run) DO UPDATE SET start = ?3`,
		run, agent, sqlite.NullIfZero(start))
}

// TakePlace gives a run a place, even if that exceeds the limit.
func TakePlace(ctx context.Context, tx *sqlite.Tx, run int64, agent string) error {
	return update(ctx, tx, "take a place", `INSERT INTO postrider_place (run, agent, held_us) VALUES (?1, ?2, ?3)
		ON CONFLICT (run) DO UPDATE SET held_us = ?3`,
		run, agent, tx.SteadyUS)
}

// FreePlace passes a run's place on, or takes the run out of the queue. It reports whether the run had a row.
func FreePlace(ctx context.Context, tx *sqlite.Tx, run int64) (freed bool, err error) {
	var agent string
	err = tx.Get(ctx, "SELECT agent FROM postrider_place WHERE run = ?", []any{run}, &agent)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the place of run %d: %w", run, err)
	}

	if err := update(ctx, tx, "free a place", deletePlaceSQL, run); err != nil {
		return false, err
	}
	return true, fillPlaces(ctx, tx, agent)
}

// nextInQueueSQL selects the first waiting runs of agent ?1, one for each free place. A paused run keeps its position, but
// lets the others pass.
const nextInQueueSQL = `SELECT p.run
	FROM postrider_place p
	CROSS JOIN run r ON r.id = p.run
	WHERE p.agent = ?1 AND p.held_us IS NULL AND r.status <> 'paused'
	ORDER BY p.position
	LIMIT max(0, COALESCE((SELECT concurrency FROM agent WHERE name = ?1), 0)
		- (SELECT count(*) FROM postrider_place WHERE agent = ?1 AND held_us IS NOT NULL))`

// fillPlaces gives the free places to the runs whose turn it is, and wakes them.
func fillPlaces(ctx context.Context, tx *sqlite.Tx, agent string) error {
	runs, err := sqlite.RowIDs(ctx, tx, "list the runs that get a place", nextInQueueSQL, agent)
	if err != nil {
		return err
	}

	for _, run := range runs {
		if err := TakePlace(ctx, tx, run, agent); err != nil {
			return err
		}
		if err := Wake(ctx, tx, run, tx.SteadyUS); err != nil {
			return err
		}
	}
	return nil
}

// ApplyLimits follows when the limits in table agent have been stored. The runs of an agent without a limit stop waiting.
func ApplyLimits(ctx context.Context, tx *sqlite.Tx) error {
	const unlimited = "agent IN (SELECT name FROM agent WHERE concurrency IS NULL)"
	released, err := sqlite.RowIDs(ctx, tx, "list the runs that need no place",
		"SELECT run FROM postrider_place WHERE held_us IS NULL AND "+unlimited)
	if err != nil {
		return err
	}
	for _, run := range released {
		if err := Wake(ctx, tx, run, tx.SteadyUS); err != nil {
			return err
		}
	}

	if err := update(ctx, tx, "delete unused places", "DELETE FROM postrider_place WHERE "+unlimited); err != nil {
		return err
	}

	agents, err := sqlite.Column[string](ctx, tx, "list limited agents", "SELECT name FROM agent WHERE concurrency IS NOT NULL")
	if err != nil {
		return err
	}
	for _, agent := range agents {
		if err := fillPlaces(ctx, tx, agent); err != nil {
			return err
		}
	}
	return nil
}

// ForgetPlaces follows a salvage, which may have lost rows. The node then applies its limits as if they were new.
func ForgetPlaces(ctx context.Context, tx *sqlite.Tx) error {
	err := update(ctx, tx, "wake the runs that may wait for a place", `UPDATE run SET status = 'ready', wake_us = ?
		WHERE status IN ('idle', 'waiting') AND claim_step IS NULL
			AND agent IN (SELECT name FROM agent WHERE concurrency IS NOT NULL)`,
		tx.SteadyUS)
	if err != nil {
		return err
	}

	if err := update(ctx, tx, "forget concurrency limits", "UPDATE agent SET concurrency = NULL"); err != nil {
		return err
	}
	return ApplyLimits(ctx, tx)
}
