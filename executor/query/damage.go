package query

import (
	"context"
	"fmt"

	"postrider/executor/internal/history"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// DamagedRun is a run that has not ended and whose state cannot be read.
type DamagedRun struct {
	Tenant, Run, Branch string
	Step                int64 // the run's last step
	Readable            int64 // the newest step whose state can be read; -1: none
	Cause               string
}

// DamagedRuns reads the state of every run that has not ended, and lists those that are damaged. If ctx ends, it
// returns the runs found so far, with the context's error.
func DamagedRuns(ctx context.Context, store *sqlite.Store) (list []DamagedRun, err error) {
	for after := int64(0); ; {
		page, err := readRunHeads(ctx, store, after)
		if err != nil {
			return list, err
		}
		if len(page) == 0 {
			return list, nil
		}

		for _, p := range page {
			after = p.run
			damaged, err := p.check(ctx, store)
			if damaged {
				list = append(list, p.DamagedRun)
			}
			if err != nil {
				return list, fmt.Errorf("check state of run %s: %w", p.Run, err)
			}
		}
	}
}

// runHead is a run that has not ended, with the row IDs and the oldest step that are needed to read its state.
type runHead struct {
	DamagedRun
	run, live, head, oldest int64
}

// readRunHeads reads a page of the runs whose row IDs are above after.
func readRunHeads(ctx context.Context, store *sqlite.Store, after int64) ([]runHead, error) {
	return sqlite.All(ctx, store, "list runs", `SELECT
			r.id,
			r.tenant,
			r.name,
			b.ulid,
			b.head_step,
			b.id,
			b.head_id,
			r.oldest
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id > ? AND r.name <> ? AND r.status NOT IN ('done', 'failed')
		ORDER BY r.id
		LIMIT 256`,
		[]any{after, record.NodeRun}, func(p *runHead) []any {
			return []any{&p.run, &p.Tenant, &p.Run, &p.Branch, &p.Step, &p.live, &p.head, &p.oldest}
		})
}

// check reads the run's state. If the state is damaged, check sets Cause and Readable, and reports the damage even if
// the search for a readable step fails.
func (p *runHead) check(ctx context.Context, store *sqlite.Store) (damaged bool, err error) {
	err = history.CheckState(ctx, store, p.head)
	if !sqlite.IsDamage(err) {
		return false, err
	}
	p.Cause = err.Error()

	var current bool // otherwise the run has moved on, and retention may have deleted the state
	err = store.Get(ctx, `SELECT EXISTS (
			SELECT 1
			FROM run r
			JOIN branch b ON b.id = r.live
			WHERE r.id = ? AND b.head_id = ?
		)`,
		[]any{p.run, p.head}, &current)
	if err != nil {
		return false, err
	}
	if !current {
		return false, nil
	}

	if p.Readable, err = history.LastReadable(ctx, store, p.live, p.Step, p.oldest); err != nil {
		p.Readable = -1
	}
	return true, err
}
