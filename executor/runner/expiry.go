package runner

import (
	"context"
	"time"

	"postrider/executor/internal/calls"
	"postrider/internal/sqlite"
)

// expiryBatch is the number of calls that expire in one transaction.
const expiryBatch = 100

// expireCalls ends a batch of the calls that have expired while they waited, and returns how long the next batch can
// wait. firstUS is the earliest expiry time, or 0.
func (r *Runner) expireCalls(ctx context.Context, older string, firstUS int64) (delay time.Duration, err error) {
	if firstUS == 0 {
		return sqlite.Forever, nil
	}
	if firstUS > r.store.SteadyUS() {
		return r.store.Until(firstUS), nil
	}
	if r.store.Downtime().Suspect() {
		return r.o.Poll, nil
	}
	if err := checkCurrent(ctx, r.store, older); err != nil {
		return 0, err
	}

	var expired []*calls.Call
	err = r.o.WriteOutcome(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		if err := checkCurrent(ctx, tx, older); err != nil {
			return err
		}
		expired, err = r.expireBatch(ctx, tx)
		return err
	})
	if err != nil {
		return 0, err
	}

	for _, c := range expired {
		r.logChange(c)
	}
	r.o.Notify()
	return 0, nil
}

// expireBatch applies their expiry to the calls that are due first, and returns them.
func (r *Runner) expireBatch(ctx context.Context, tx *sqlite.Tx) (expired []*calls.Call, err error) {
	due, err := sqlite.RowIDs(ctx, tx, "list expired calls",
		"SELECT id FROM "+calls.ExpiringSQL+" AND expires_us <= ? ORDER BY expires_us LIMIT ?",
		tx.SteadyUS, expiryBatch)
	if err != nil {
		return nil, err
	}

	for _, row := range due {
		c, err := calls.Load(ctx, tx, row)
		if err != nil {
			return nil, err
		}

		if err := c.ExpireIfDue(ctx, tx); err != nil {
			return nil, err
		}
		if err := r.reportFailure(ctx, tx, c); err != nil {
			return nil, err
		}
		expired = append(expired, c)
	}
	return expired, nil
}
