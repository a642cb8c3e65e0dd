package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// StepInfo is one step of a run's live lineage.
type StepInfo struct {
	Branch      string `json:"branch"`
	Step        int64  `json:"step"`
	Input       string `json:"input"` // input ID; "": none
	InputType   string `json:"input_type"`
	LSN         int64  `json:"lsn"` // head after the step
	Next        string `json:"next"`
	StartedUS   int64  `json:"started_us"`
	CommittedUS int64  `json:"committed_us"`

	InputSource string
	// Correlation, Causation and Trace are those of the step's input.
	Correlation, Causation, Trace string

	branch, row, input int64 // row IDs in tables branch, checkpoint and inbox; input 0: none
}

func (s *StepInfo) dest() []any {
	return []any{
		&s.Step, &s.Input, &s.InputType, &s.LSN, &s.Next, &s.StartedUS, &s.CommittedUS,
		&s.InputSource, &s.Correlation, &s.Causation, &s.Trace, &s.row, &s.input,
	}
}

// Steps lists at most limit steps of a run's live lineage, newest first. It starts below step before, or at the head if
// before is 0. It returns ErrNotFound if there is no such run.
func Steps(ctx context.Context, store *sqlite.Store, tenant, run string, before int64, limit int) ([]StepInfo, error) {
	var list []StepInfo
	var readErr error
	err := store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		list, readErr = readSteps(ctx, tx, tenant, run, before, limit)
		return readErr
	})
	if err != nil && readErr == nil {
		return nil, fmt.Errorf("list steps of run %s: %w", run, err)
	}
	return list, readErr
}

func readSteps(ctx context.Context, tx sqlite.ReadTx, tenant, run string, before int64, limit int) ([]StepInfo, error) {
	var next, oldest int64
	err := tx.QueryRowContext(ctx, "SELECT live, oldest FROM run WHERE tenant = ? AND name = ? AND name <> ?",
		tenant, run, record.NodeRun).Scan(&next, &oldest)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, fmt.Errorf("%w: tenant %s has no run %s", validate.ErrNotFound, tenant, run)
	}
	if err != nil {
		return nil, fmt.Errorf("list steps of run %s: %w", run, err)
	}

	upTo := int64(1<<62) - 1
	if before != 0 {
		upTo = before - 1
	}

	var list []StepInfo
	for next != 0 && len(list) < limit {
		var branch, forkStep int64
		var ulid string
		const query = "SELECT id, ulid, fork_step, COALESCE(parent, 0) FROM branch WHERE id = ?"
		err := tx.QueryRowContext(ctx, query, next).Scan(&branch, &ulid, &forkStep, &next)
		if err != nil {
			return nil, fmt.Errorf("list steps of run %s: %w", run, err)
		}

		var pruned bool
		list, pruned, err = appendSteps(ctx, tx, list, StepInfo{Branch: ulid, branch: branch}, oldest, upTo, limit)
		if err != nil {
			return nil, fmt.Errorf("list steps of run %s: %w", run, err)
		}
		if pruned {
			break
		}
		upTo = min(upTo, forkStep)
	}

	return list, nil
}

// appendSteps appends the steps of base's branch from upTo down to oldest, until list has limit steps. pruned reports
// that it has reached a step below oldest.
func appendSteps(
	ctx context.Context, tx sqlite.ReadTx, list []StepInfo, base StepInfo, oldest, upTo int64, limit int,
) (_ []StepInfo, pruned bool, err error) {
	err = sqlite.EachRow(ctx, tx, "", stepsQuery, []any{base.branch, upTo, limit - len(list)},
		func(rows *sql.Rows) error {
			s := base
			if err := rows.Scan(s.dest()...); err != nil {
				return err
			}
			if s.Step < oldest { // older checkpoints exist only as bases of later states
				pruned = true
				return sqlite.SkipRest
			}
			list = append(list, s)
			return nil
		})
	return list, pruned, err
}

// stepsQuery lists at most ?3 steps of branch ?1, from step ?2 down.
var stepsQuery = `SELECT
		c.step,
		COALESCE(i.input_id, ''),
		COALESCE(i.type, ''),
		c.lsn,
		c.next,
		c.started_us,
		c.committed_us,
		COALESCE(i.source, ''),
		COALESCE(i.correlation, ''),
		COALESCE(i.causation, ''),
		COALESCE(i.trace, ''),
		c.id,
		COALESCE(c.input, 0)
	FROM ` + chain.Steps.Range("?1", "-1", "?2") + `
	LEFT JOIN inbox i ON i.id = c.input
	LIMIT ?3`
