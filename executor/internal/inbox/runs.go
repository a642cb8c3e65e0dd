package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// OpenRun finds or creates the run for an input. It returns ErrConflict if the run has ended or belongs to another
// agent.
func OpenRun(ctx context.Context, tx *sqlite.Tx, a Arrival) (run int64, err error) {
	run, agent, status, err := findRun(ctx, tx, a.Tenant, a.Run)
	if errors.Is(err, sql.ErrNoRows) {
		run, err = startRun(ctx, tx, a)
		agent, status = a.Agent, "idle"
	} else if err == nil {
		err = learnName(ctx, tx, run, &a)
	}

	switch {
	case err != nil:
		return 0, err
	case agent != a.Agent:
		return 0, fmt.Errorf("%w: run %s belongs to agent %s, not %s", validate.ErrConflict, a.Run, agent, a.Agent)
	case status == "done" || status == "failed":
		return 0, fmt.Errorf("%w: run %s is %s and accepts no input", validate.ErrConflict, a.Run, status)
	}

	return run, nil
}

func findRun(ctx context.Context, tx *sqlite.Tx, tenant, name string) (id int64, agent, status string, err error) {
	err = tx.Get(ctx, "SELECT id, agent, status FROM run WHERE tenant = ? AND name = ?",
		[]any{tenant, name}, &id, &agent, &status)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		err = fmt.Errorf("look up run %s: %w", name, err)
	}
	return id, agent, status, err
}

// startRun creates a run for its first input, with a root branch, step 0 (state null) and the record
// postrider.run.started. Generation numbers continue from a removed run of the same name and from all expired runs,
// whose names are unknown. Consumers therefore treat the new run as the later one.
func startRun(ctx context.Context, tx *sqlite.Tx, a Arrival) (id int64, err error) {
	tenant, name, agentName, original := a.Tenant, a.Run, a.Agent, a.originalName()
	var gens int64
	err = tx.Get(ctx, `SELECT max(
			expired_gen, COALESCE((SELECT gens FROM tombstone WHERE tenant = ? AND name = ?), 0)
		)
		FROM meta
		WHERE id = 1`,
		[]any{tenant, name}, &gens)
	if err != nil {
		return 0, fmt.Errorf("start run %s: %w", name, err)
	}

	_, id, err = tx.Exec(ctx, `INSERT INTO run (
			tenant, name, agent, live, gens, status, created_us, updated_us, original_name
		)
		VALUES (?, ?, ?, 0, ?, 'idle', ?, ?, ?)`,
		tenant, name, agentName, gens, tx.NowUS, tx.NowUS, sqlite.NullIfZero(original))
	if err != nil {
		return 0, fmt.Errorf("start run %s: %w", name, err)
	}

	started := record.Record{
		Kind:        record.Event,
		Type:        record.TypeRunStarted,
		Data:        []byte(record.WithOriginalName(`{"agent":"`+agentName+`"}`, original)),
		Occurred:    tx.NowUS,
		Correlation: a.correlationID(),
		Causation:   a.ID,
		Trace:       a.Trace,
	}

	head, err := history.OpenBranch(ctx, tx, history.BranchStart{Run: id, Tenant: tenant}, started)
	if err != nil {
		return 0, fmt.Errorf("start run %s: %w", name, err)
	}

	_, checkpoint, err := tx.Exec(ctx, `INSERT INTO checkpoint (
			branch, step, next, lsn, event_lsn, bytes, started_us, committed_us, codec, state
		)
		VALUES (?, 0, 'wait', ?, ?, ?, ?, ?, 1, ?)`,
		head.Branch, head.LSN, head.EventLSN, head.Bytes, tx.NowUS, tx.NowUS, []byte("null"))
	if err != nil {
		return 0, fmt.Errorf("start run %s: %w", name, err)
	}

	if _, _, err := tx.Exec(ctx, "UPDATE branch SET head_id = ? WHERE id = ?", checkpoint, head.Branch); err != nil {
		return 0, fmt.Errorf("start run %s: %w", name, err)
	}
	return id, nil
}

// wake schedules a run for due at the latest, unless it is in flight, in a retry delay, or waiting for an operator.
func wake(ctx context.Context, tx *sqlite.Tx, run, due int64) error {
	_, _, err := tx.Exec(ctx, `UPDATE run SET
			status = iif(?2 <= ?4, 'ready', 'waiting'),
			wake_us = min(COALESCE(wake_us, ?2), ?2),
			updated_us = ?3
		WHERE id = ?1
			AND (status IN ('idle', 'ready') OR status = 'waiting' AND claim_step IS NULL)
			AND (wake_us IS NULL OR wake_us > ?2)`,
		run, due, tx.NowUS, tx.SteadyUS)
	if err != nil {
		return fmt.Errorf("wake run: %w", err)
	}
	return nil
}

// WakeForRequeued wakes a run for an input that is pending again at its old position. If that is ahead of the input
// which the run is waiting to retry, the retry state is reset, because those attempts belong to the other input.
func WakeForRequeued(ctx context.Context, tx *sqlite.Tx, run, due, row int64) error {
	_, _, err := tx.Exec(ctx, `UPDATE run SET
			status = 'ready',
			wake_us = ?4,
			claim_step = NULL,
			claim_input = NULL,
			attempts = 0,
			last_error = NULL,
			error_detail = NULL,
			updated_us = ?5
		WHERE id = ?1
			AND status = 'waiting'
			AND (SELECT (i.due_us, i.id) > (?2, ?3) FROM inbox i WHERE i.id = run.claim_input)`,
		run, due, row, tx.SteadyUS, tx.NowUS)
	if err != nil {
		return fmt.Errorf("wake run: %w", err)
	}
	return wake(ctx, tx, run, max(due, tx.SteadyUS))
}

// ReleaseRun clears a run's claim on an input that was just withdrawn. A step in flight is fenced, a retry delay ends,
// and a run that was paused at the input resumes and emits postrider.run.resumed, unless an operator has paused it too.
func ReleaseRun(ctx context.Context, tx *sqlite.Tx, run, input int64) error {
	var status, hold string
	var step int64
	var head outbox.Head
	err := tx.Get(ctx, `SELECT
			r.status, COALESCE(r.hold, ''), b.head_step, b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ? AND r.claim_input = ?`,
		[]any{run, input},
		&status, &hold, &step, &head.Branch, &head.LSN, &head.EventLSN, &head.TailID, &head.Bytes)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("release run from its input: %w", err)
	}

	staysPaused := status == "paused" && hold != ""
	if status == "paused" && !staysPaused {
		resumed := record.Record{
			Kind:     record.Event,
			Type:     record.TypeRunResumed,
			Data:     history.ReasonData("its input was withdrawn"),
			Occurred: tx.NowUS,
		}

		if _, err := history.Append(ctx, tx, head, step, []record.Record{resumed}); err != nil {
			return err
		}
	}

	_, _, err = tx.Exec(ctx, `UPDATE run SET
			status = iif(?1, 'paused', 'ready'),
			wake_us = iif(?1, NULL, ?2),
			claim = claim + 1,
			claim_step = NULL,
			claim_input = NULL,
			attempts = 0,
			last_error = iif(?1, hold, NULL),
			error_detail = NULL,
			updated_us = ?3
		WHERE id = ?4`,
		staysPaused, tx.SteadyUS, tx.NowUS, run)
	if err != nil {
		return fmt.Errorf("release run from its input: %w", err)
	}

	if status == "running" { // makes Executor.cancelFenced cancel the agent
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET rewinds = rewinds + 1 WHERE id = 1"); err != nil {
			return fmt.Errorf("release run from its input: %w", err)
		}
	}
	return nil
}
