package runner

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"postrider/executor/internal/calls"
	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// expiryBatch is the number of calls that expire in one transaction.
const expiryBatch = 100

// expireCalls ends a batch of the calls that have expired while they waited, and returns the time until the next one does.
func (r *Runner) expireCalls(ctx context.Context, older string) (delay time.Duration, err error) {
	delay = sqlite.Forever
	now := r.store.SteadyUS()
	var due []int64
	err = sqlite.EachRow(ctx, r.store, "list expiring calls", calls.ExpiringQuery, []any{expiryBatch},
		func(rows *sql.Rows) error {
			var row, expiresUS int64
			err := rows.Scan(&row, &expiresUS)
			if expiresUS <= now {
				due = append(due, row)
			} else {
				delay = min(delay, r.store.Until(expiresUS))
			}
			return err
		})
	if err != nil || len(due) == 0 {
		return delay, err
	}

	var uncertain []*calls.Call
	err = r.o.WriteOutcome(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		if err := checkCurrent(ctx, tx, older); err != nil {
			return err
		}
		uncertain, err = expire(ctx, tx, due)
		return err
	})
	if err != nil {
		return delay, err
	}

	for _, c := range uncertain {
		r.warnUncertain(c)
	}
	r.o.Notify()
	if len(due) == expiryBatch {
		r.Wake()
	}
	return delay, nil
}

// expire applies their expiry to the calls in the rows, and returns those that are uncertain afterwards.
func expire(ctx context.Context, tx *sqlite.Tx, rows []int64) (uncertain []*calls.Call, err error) {
	for _, row := range rows {
		c, err := calls.Load(ctx, tx, row)
		if errors.Is(err, validate.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}

		if err := c.ExpireIfDue(ctx, tx); err != nil {
			return nil, err
		}
		if c.Status == calls.Uncertain {
			uncertain = append(uncertain, c)
		}
	}
	return uncertain, nil
}
