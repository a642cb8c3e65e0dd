package demo

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// invariants are queries that must return no rows once every run has consumed its inputs. Each row is a finding. All
// inputs came from outside, and a rewind does not redeliver those. So each input belongs to exactly one step, even if that
// step was abandoned.
var invariants = []string{
	// In commit order, the LSNs of a branch are consecutive, starting after its fork.
	`SELECT format('record %d of %s (branch %s) directly follows record %d', lsn, run, ulid, before) FROM (
		SELECT o.id, o.lsn, r.name AS run, b.ulid, lag(o.lsn, 1, b.fork_lsn) OVER (PARTITION BY o.branch ORDER BY o.id) AS before
		FROM outbox o JOIN branch b ON b.id = o.branch JOIN run r ON r.id = b.run)
	WHERE lsn <> before + 1 ORDER BY id`,

	// The records of a branch reach its head LSN.
	`SELECT format('%s (branch %s) has %d records, want %d', r.name, b.ulid, count(o.id), b.head_lsn - b.fork_lsn)
	FROM branch b JOIN run r ON r.id = b.run LEFT JOIN outbox o ON o.branch = b.id
	GROUP BY b.id HAVING count(o.id) <> b.head_lsn - b.fork_lsn`,

	// Every step has its record.
	`SELECT format('step %d of %s (branch %s) has no record', c.step, r.name, b.ulid)
	FROM checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run
	WHERE (c.branch, c.lsn, c.step) NOT IN (SELECT branch, lsn, step FROM outbox) ORDER BY c.id`,

	// Every step consumed an input.
	`SELECT format('step %d of %s (branch %s) consumed no input', c.step, r.name, b.ulid)
	FROM checkpoint c JOIN branch b ON b.id = c.branch JOIN run r ON r.id = b.run
	WHERE c.step > 0 AND NOT EXISTS (SELECT 1 FROM inbox i WHERE i.id = c.input AND i.run = r.id) ORDER BY c.id`,

	// Every input was consumed by exactly one step, and the input's row names that step.
	`SELECT format('input %s of %s was consumed by %s; its row says %s', i.input_id, i.run_name,
		coalesce('step ' || group_concat(c.step, ' and step '), 'no step'), coalesce('step ' || i.consumed_step, 'none'))
	FROM inbox i LEFT JOIN checkpoint c ON c.input = i.id
	GROUP BY i.id HAVING count(c.id) <> 1 OR max(c.branch) IS NOT i.consumed_branch OR max(c.step) IS NOT i.consumed_step ORDER BY i.id`,

	// No input was deleted. Row IDs are consecutive and never reused, so the last ID equals the number of inputs.
	`SELECT format('%d inputs were accepted, but %d are stored', s.seq, count(i.id))
	FROM sqlite_sequence s LEFT JOIN inbox i WHERE s.name = 'inbox' GROUP BY s.name HAVING count(i.id) <> s.seq`,
}

// checkNode checks the invariants of the node's database.
func (f *Figures) checkNode(ctx context.Context, store *sqlite.Store) error {
	for _, query := range invariants {
		if err := f.checkInvariant(ctx, store, query); err != nil {
			return err
		}
	}
	return nil
}

func (f *Figures) checkInvariant(ctx context.Context, store *sqlite.Store, query string) error {
	return sqlite.EachRow(ctx, store.Reader(), "check an invariant", query, nil, func(rows *sql.Rows) error {
		var what string
		if err := rows.Scan(&what); err != nil {
			return err
		}
		f.addFinding("%s", what)
		return nil
	})
}

// runHead is a run's last step in the node's database.
type runHead struct {
	name string
	step int64
}

func runHeads(ctx context.Context, store *sqlite.Store) ([]runHead, error) {
	return sqlite.All(ctx, store.Reader(), "list runs",
		"SELECT r.name, b.head_step FROM run r JOIN branch b ON b.id = r.live ORDER BY r.name", nil,
		func(h *runHead) []any { return []any{&h.name, &h.step} })
}

// checkCount checks that each run's events in the fold count 1, 2, … up to the run's last step on the node.
func (f *Figures) checkCount(ctx context.Context, events *fold.Fold, l *nodeHistory) error {
	for _, run := range l.runs {
		shown, err := events.Show(ctx, tenant, run.name, l.node)
		if errors.Is(err, fold.ErrNotFound) {
			shown, err = &fold.Shown{}, nil
		}
		if err != nil {
			return err
		}

		n := int64(0)
		for _, r := range shown.Records {
			if r.Type != "counted" {
				continue
			}
			n++
			if want := fmt.Sprintf(`{"n":%d}`, n); string(r.Data) != want {
				at := recordKey{l.node, record.BranchKey{Tenant: tenant, Run: run.name, Branch: r.Branch}, r.LSN}
				f.addFinding("%s has data %.60q, want %q", at, r.Data, want)
				_, _ = fmt.Sscanf(string(r.Data), `{"n":%d}`, &n) // continue from this value, so that one jump is one finding
			}
		}

		if n != run.step {
			f.addFinding("the fold counts to %d in %s, which has %d steps", n, run.name, run.step)
		}
	}
	return nil
}
