package admin

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// byOperator is the reason of an action for which the operator gave none.
const byOperator = "by an operator"

// withReason joins what has happened and the operator's reason, if there is one.
func withReason(what, reason string) string {
	if reason == "" {
		return what
	}
	return what + ": " + reason
}

// liveRun is a run with the head of its live branch, as an action found it.
type liveRun struct {
	id                  int64
	tenant, name, agent string
	status, hold        string
	cancellable         bool
	cancelInput         int64 // 0: none
	claimInput          int64 // likewise
	branch              string
	step                int64
	head                outbox.Head
	correlation, trace  string // of the claimed input
}

// readLiveRun reads a run by its name. It returns ErrNotFound if there is none.
func readLiveRun(ctx context.Context, tx *sqlite.Tx, tenant, name string) (*liveRun, error) {
	run, err := selectLiveRun(ctx, tx, "r.tenant = ? AND r.name = ? AND r.name <> ?", tenant, name, record.NodeRun)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, tenant, name)
	}
	return run, err
}

// selectLiveRun reads the run r that satisfies a condition. It returns sql.ErrNoRows if there is none.
func selectLiveRun(ctx context.Context, tx *sqlite.Tx, condition string, args ...any) (*liveRun, error) {
	var run liveRun
	err := tx.Get(ctx, `
		SELECT
			r.id, r.tenant, r.name, r.agent, r.status,
			COALESCE(r.hold, ''), r.cancellable IS 1, COALESCE(r.cancel_input, 0), COALESCE(r.claim_input, 0),
			b.ulid, b.head_step, b.id, b.head_lsn, b.event_lsn, b.tail_id, b.head_bytes,
			COALESCE(i.correlation, ''), COALESCE(i.trace, '')
		FROM run r
		JOIN branch b ON b.id = r.live
		LEFT JOIN inbox i ON i.id = r.claim_input
		WHERE `+condition,
		args,
		&run.id, &run.tenant, &run.name, &run.agent, &run.status,
		&run.hold, &run.cancellable, &run.cancelInput, &run.claimInput,
		&run.branch, &run.step, &run.head.Branch, &run.head.LSN, &run.head.EventLSN, &run.head.TailID, &run.head.Bytes,
		&run.correlation, &run.trace)
	if err != nil {
		return nil, fmt.Errorf("read run: %w", err)
	}
	return &run, nil
}

func (run *liveRun) ended() bool { return run.status == "done" || run.status == "failed" }

// subject names the run in the audit table.
func (run *liveRun) subject() string { return run.tenant + "/" + run.name }

func (run *liveRun) conflict(format string, args ...any) error {
	return fmt.Errorf("%w: run %s %s", validate.ErrConflict, run.name, fmt.Sprintf(format, args...))
}

// emit appends an event with a reason to the run's last step, and updates run.head.
func (run *liveRun) emit(ctx context.Context, tx *sqlite.Tx, eventType, reason string) (err error) {
	event := record.Record{
		Kind:        record.Event,
		Type:        eventType,
		Data:        history.ReasonData(reason),
		Occurred:    tx.NowUS,
		Correlation: run.correlation,
		Trace:       run.trace,
	}
	run.head, err = history.Append(ctx, tx, run.head, run.step, []record.Record{event})
	return err
}

// interrupt gives the run a status in which it takes no step. The result of a step in flight is discarded, and its input
// stays pending without a failed attempt.
func (run *liveRun) interrupt(ctx context.Context, tx *sqlite.Tx, status, reason string) error {
	if err := makeReady(ctx, tx, run.id, run.status); err != nil {
		return fmt.Errorf("interrupt run %s: %w", run.name, err)
	}

	_, _, err := tx.Exec(ctx, "UPDATE run SET status = ?, wake_us = NULL, last_error = ? WHERE id = ?",
		status, reason, run.id)
	if err != nil {
		return fmt.Errorf("interrupt run %s: %w", run.name, err)
	}
	return runstate.CountStatusChange(ctx, tx, "ready", status)
}
