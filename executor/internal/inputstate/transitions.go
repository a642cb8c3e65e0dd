package inputstate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/sqlite"
)

// pending is the condition of the partial indexes. SQLite uses them only for statements that repeat it literally.
const pending = "consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL"

// Consume marks an input of a run as consumed by a step, and reports whether it was pending.
func Consume(ctx context.Context, tx *sqlite.Tx, row, run, branch, step int64) (bool, error) {
	n, _, err := tx.Exec(ctx, `UPDATE inbox SET consumed_branch = ?, consumed_step = ?, next_us = NULL
		WHERE id = ? AND run = ? AND `+pending,
		branch, step, row, run)
	if err != nil {
		return false, fmt.Errorf("consume input: %w", err)
	}
	return n == 1, nil
}

// Selection says which inputs to cancel. It is built once, because Cancel is part of a step's commit.
type Selection struct{ statement string }

// Select selects the pending inputs that meet an SQL condition, through the named index if there is one. In the
// condition, ?1 and ?2 are the branch and step of Cancel, and its args follow.
func Select(index, condition string) Selection {
	if index != "" {
		index = "INDEXED BY " + index
	}
	return Selection{"UPDATE inbox " + index + ` SET cancelled_branch = ?1, cancelled_step = ?2, next_us = NULL
		WHERE (` + condition + `) AND ` + pending + `
		RETURNING id, COALESCE(run, 0)`}
}

// Cancelled is a cancelled input. Run is 0 if it was unassigned.
type Cancelled struct{ Row, Run int64 }

// Cancel marks the selected inputs as cancelled by a step, and returns them.
func Cancel(ctx context.Context, tx *sqlite.Tx, which Selection, branch, step int64, args ...any) ([]Cancelled, error) {
	return sqlite.All(ctx, tx, "", which.statement, append([]any{branch, step}, args...),
		func(in *Cancelled) []any { return []any{&in.Row, &in.Run} })
}

// DeadLetter describes a refused input for the log.
type DeadLetter struct{ Tenant, Run, Agent, Source string }

// Reason says why an input is dead or dropped.
type Reason struct {
	Text string
	Code string // see package errcode; "": none
}

// noMarks clears the columns that describe a dead letter beyond its Reason.
const noMarks = "answered = NULL, repeats = NULL"

// Refuse makes a dead letter of an input. It returns nil if the input was not pending.
func Refuse(ctx context.Context, tx *sqlite.Tx, row int64, reason Reason, traceback string) (*DeadLetter, error) {
	var d DeadLetter
	err := tx.Get(ctx, `UPDATE inbox SET
			ended_us = ?, outcome = 'dead', reason = ?, reason_code = ?, error_detail = ?, next_us = NULL
		WHERE id = ? AND `+pending+`
		RETURNING tenant, run_name, agent, source`,
		[]any{tx.NowUS, reason.Text, sqlite.NullIfZero(reason.Code), sqlite.NullIfZero(traceback), row},
		&d.Tenant, &d.Run, &d.Agent, &d.Source)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("dead-letter input %d: %w", row, err)
	}
	return &d, nil
}

// SetCode sets the code of a dead letter's reason.
func SetCode(ctx context.Context, tx *sqlite.Tx, row int64, code string) error {
	return update(ctx, tx, "store the code of input", "UPDATE inbox SET reason_code = ?2 WHERE id = ?1", row, code)
}

// MarkAnswered records that the asker of a dead question has been told of its failure, and appends a note to its reason.
func MarkAnswered(ctx context.Context, tx *sqlite.Tx, row int64, note string) error {
	return update(ctx, tx, "mark the answer to input",
		"UPDATE inbox SET answered = 1, reason = reason || ?2 WHERE id = ?1", row, note)
}

// Replace gives a pending input another ID and other data. It keeps its place in the order.
func Replace(ctx context.Context, tx *sqlite.Tx, row int64, id string, data []byte) error {
	return update(ctx, tx, "replace input",
		"UPDATE inbox SET input_id = ?2, data = ?3, "+noFailure+" WHERE id = ?1 AND "+pending, row, id, data)
}

// HandOver ends an input that has left for another node.
func HandOver(ctx context.Context, tx *sqlite.Tx, row int64, reason string) error {
	return update(ctx, tx, "hand over input", `UPDATE inbox SET
			ended_us = ?2, outcome = 'handed-over', reason = ?3, next_us = NULL, last_error = NULL
		WHERE id = ?1 AND `+pending,
		row, tx.NowUS, reason)
}

// Drop discards a pending or dead input.
func Drop(ctx context.Context, tx *sqlite.Tx, row int64, reason Reason) error {
	return update(ctx, tx, "drop input", `UPDATE inbox SET
			ended_us = ?2, outcome = 'dropped', reason = ?3, reason_code = ?4, `+noMarks+`, next_us = NULL
		WHERE id = ?1 AND (outcome = 'dead' OR `+pending+`)`,
		row, tx.NowUS, reason.Text, sqlite.NullIfZero(reason.Code))
}

// Void sets agent.Origin.Void of an input that no step has consumed.
func Void(ctx context.Context, tx *sqlite.Tx, row int64, why string) error {
	return update(ctx, tx, "void input", "UPDATE inbox SET void = ?2 WHERE id = ?1 AND consumed_branch IS NULL", row, why)
}

// Requeue makes an input pending again, and returns its due time. It fails if the input is in the wrong state.
//
// The clock may have been set meanwhile, which moves only pending inputs. So Requeue applies the missed revisions, and
// recomputes the due time of a wall-clock timer, unless that is due by both clocks. An expired input loses its expiry if
// an operator has requested it.
func Requeue(ctx context.Context, tx *sqlite.Tx, row int64, requested bool) (dueUS int64, err error) {
	if err := tx.ReviseInput(ctx, row); err != nil {
		return 0, err
	}

	err = tx.Get(ctx, `UPDATE inbox SET
			consumed_branch = NULL, consumed_step = NULL, cancelled_branch = NULL, cancelled_step = NULL,
			ended_us = NULL, outcome = NULL, reason = NULL, reason_code = NULL, `+noMarks+`, `+noFailure+`, topic = '',
			due_us = iif(at_us IS NULL OR at_us <= ?4 AND due_us <= ?3, due_us, ?3 + at_us - ?4),
			expires_us = iif(?2 AND expires_us <= ?3, NULL, expires_us)
		WHERE id = ?1 AND NOT (`+pending+`) AND (outcome IS NULL OR outcome IN ('dead', 'dropped'))
		RETURNING due_us`,
		[]any{row, requested, tx.SteadyUS, tx.WallUS}, &dueUS)
	if err != nil {
		return 0, fmt.Errorf("requeue input %d: %w", row, err)
	}
	return dueUS, nil
}

// update runs a statement that may match no row. An error names the operation and the first argument.
func update(ctx context.Context, tx *sqlite.Tx, operation, statement string, args ...any) error {
	if _, _, err := tx.Exec(ctx, statement, args...); err != nil {
		return fmt.Errorf("%s %v: %w", operation, args[0], err)
	}
	return nil
}
