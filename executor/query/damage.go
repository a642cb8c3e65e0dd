package query

import (
	"context"
	"database/sql"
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
	type place struct {
		DamagedRun
		run, live, head, oldest int64
	}
	for after := int64(0); ; {
		var page []place
		err := sqlite.EachRow(ctx, store, "list runs", `SELECT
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
			[]any{after, record.NodeRun}, func(rows *sql.Rows) error {
				page = append(page, place{})
				p := &page[len(page)-1]
				return rows.Scan(&p.run, &p.Tenant, &p.Run, &p.Branch, &p.Step, &p.live, &p.head, &p.oldest)
			})
		if err != nil || len(page) == 0 {
			return list, err
		}

		for _, p := range page {
			after = p.run
			err := history.CheckState(ctx, store, p.head)
			if sqlite.IsDamage(err) {
				p.Cause = err.Error()
				var current bool // otherwise the run has moved on, and retention may have deleted the state
				err = store.Get(ctx, `SELECT EXISTS (
						SELECT 1
						FROM run r
						JOIN branch b ON b.id = r.live
						WHERE r.id = ? AND b.head_id = ?
					)`,
					[]any{p.run, p.head}, &current)
				if err == nil && current {
					if p.Readable, err = history.LastReadable(ctx, store, p.live, p.Step, p.oldest); err != nil {
						p.Readable = -1
					}
					list = append(list, p.DamagedRun)
				}
			}
			if err != nil {
				return list, fmt.Errorf("check state of run %s: %w", p.Run, err)
			}
		}
	}
}
