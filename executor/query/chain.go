package query

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/executor/internal/history"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Link is a step with its input and effects: one link in the chain from input to record to the next input.
type Link struct {
	StepInfo
	Live     bool         // no rewind has abandoned the step
	State    []byte       // JSON state after the step, as the agent returned it; set only by EffectsOf
	In       *InputInfo   // nil: none
	Records  []RecordInfo // ascending by LSN
	Commands []InputInfo  // inputs that the step created on this node, including timers

	RecordsDeleted bool // retention has deleted records from the time of the step, so Records may be incomplete
}

// RecordInfo is a record that a step created.
type RecordInfo struct {
	LSN                           int64
	Kind                          string // event, command, message
	Type, Subject                 string
	Destination                   string // topic of a message, agent@node of a command
	Run, InputID                  string // set only for a command
	State                         string // as in outbox.States
	Correlation, Causation, Trace string
	Data                          []byte // set only by EffectsOf
}

// Chain returns the newest steps of a run's live lineage, at most limit, oldest first. It returns ErrNotFound if there
// is no such run.
func Chain(ctx context.Context, store *sqlite.Store, tenant, run string, limit int) ([]Link, error) {
	var list []Link
	var readErr error
	err := store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		list, readErr = readChain(ctx, store, tx, tenant, run, limit)
		return readErr
	})
	if err != nil && readErr == nil {
		return nil, fmt.Errorf("read chain of run %s: %w", run, err)
	}
	return list, readErr
}

func readChain(
	ctx context.Context, store *sqlite.Store, tx *sqlite.Snapshot, tenant, run string, limit int,
) ([]Link, error) {
	steps, err := readSteps(ctx, tx, tenant, run, 0, limit)
	if err != nil {
		return nil, err
	}
	slices.Reverse(steps)

	list := make([]Link, len(steps))
	for i, s := range steps {
		list[i] = Link{StepInfo: s, Live: true}
		if err := list[i].read(ctx, store, tx, false); err != nil {
			return nil, fmt.Errorf("read step %d of run %s: %w", s.Step, run, err)
		}
	}

	return list, nil
}

// EffectsOf returns one step of any branch with its state and all data, or ErrNotFound.
func EffectsOf(ctx context.Context, store *sqlite.Store, branch string, step int64) (Link, error) {
	l := Link{Branch: branch}
	err := store.Snapshot(ctx, func(tx *sqlite.Snapshot) error { return l.readEffects(ctx, store, tx, step) })
	if errors.Is(err, validate.ErrNotFound) {
		return Link{}, err
	}
	if err != nil {
		return Link{}, fmt.Errorf("read step %d of branch %s: %w", step, branch, err)
	}
	return l, nil
}

// readEffects fills a Link that has only its Branch.
func (l *Link) readEffects(ctx context.Context, store *sqlite.Store, tx *sqlite.Snapshot, step int64) error {
	err := tx.QueryRowContext(ctx, "SELECT id FROM branch WHERE ulid = ?", l.Branch).Scan(&l.branch)
	if err == nil {
		err = tx.QueryRowContext(ctx, stepsQuery, l.branch, step, 1).Scan(l.dest()...)
	}
	foundOtherStep := err == nil && l.Step != step
	if errors.Is(err, sql.ErrNoRows) || foundOtherStep {
		return fmt.Errorf("%w: branch %s has no step %d", validate.ErrNotFound, l.Branch, step)
	}
	if err != nil {
		return err
	}

	err = tx.QueryRowContext(ctx, `WITH RECURSIVE up (id, parent, fork_step, last) AS (
			SELECT l.id, l.parent, l.fork_step, l.head_step
			FROM branch b
			JOIN run r ON r.id = b.run
			JOIN branch l ON l.id = r.live
			WHERE b.id = ?1
			UNION ALL
			SELECT p.id, p.parent, p.fork_step, u.fork_step
			FROM up u
			JOIN branch p ON p.id = u.parent
		)
		SELECT EXISTS (SELECT 1 FROM up WHERE id = ?1 AND last >= ?2)`,
		l.branch, step).Scan(&l.Live)
	if err != nil {
		return err
	}

	l.State, _, err = history.ReadState(ctx, tx, l.row)
	if err != nil {
		return err
	}

	return l.read(ctx, store, tx, true)
}

func (l *Link) read(ctx context.Context, store *sqlite.Store, tx *sqlite.Snapshot, data bool) error {
	inputs := func(where string, args ...any) ([]InputInfo, error) {
		return readInputs(ctx, store, tx, inputQuery+where, append([]any{store.SteadyUS(), data}, args...)...)
	}

	if l.input != 0 {
		in, err := inputs("WHERE i.id = ?3", l.input)
		if err != nil {
			return err
		}
		if len(in) == 1 {
			l.In = &in[0]
		}
	}

	var err error
	l.Commands, err = inputs("WHERE i.created_branch = ?3 AND i.created_step = ?4 ORDER BY i.id", l.branch, l.Step)
	if err != nil {
		return err
	}

	err = tx.QueryRowContext(ctx, `SELECT min(c.lsn, b.gone_lsn) > COALESCE(previous.lsn, b.fork_lsn)
		FROM checkpoint c
		JOIN branch b ON b.id = c.branch
		LEFT JOIN checkpoint previous ON previous.id = `+chain.Steps.Previous()+`
		WHERE c.id = ?`, l.row).Scan(&l.RecordsDeleted)
	if err != nil {
		return err
	}

	l.Records, err = sqlite.All(ctx, tx, "list records", stepRecordsQuery, []any{l.branch, l.LSN, l.Step, data},
		func(r *RecordInfo) []any {
			return []any{
				&r.LSN, &r.Kind, &r.Type, &r.Subject, &r.Destination, &r.Run, &r.InputID, &r.State,
				&r.Correlation, &r.Causation, &r.Trace, &r.Data,
			}
		})
	return err
}

// stepRecordsQuery lists the records of step ?3 of branch ?1, which end at LSN ?2. Runtime records appended after the
// step's checkpoint are above ?2 and are left out.
var stepRecordsQuery = `SELECT
		o.lsn,
		v.kind,
		o.type,
		COALESCE(o.subject, ''),
		v.destination,
		COALESCE(o.to_run, ''),
		COALESCE(o.input_id, ''),
		v.state,
		COALESCE(o.correlation, ''),
		COALESCE(o.causation, ''),
		COALESCE(o.trace, ''),
		iif(?4, o.data, NULL)
	FROM ` + chain.Records.Walk(chain.Records.Start("?1", "?2"), "o.lsn > ?2 OR o.step = ?3") + `
	JOIN record_state v ON v.id = o.id
	WHERE o.lsn <= ?2 AND o.step = ?3
	ORDER BY o.lsn`
