package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

// Some of a relay's work becomes due without a commit. The methods in this file tell it how long it may sleep. Each
// returns the longest possible duration if nothing is scheduled, and zero or less if something is due.

// Poller returns a poller for the outbox's database.
func (o *Outbox) Poller(interval time.Duration) *sqlite.Poller { return o.store.Poller(interval) }

var nextSuspectQuery = perQueue(func(q *queue) string {
	return `SELECT min(us)
		FROM (
			SELECT min(hold_us) AS us
			FROM ` + q.table + `
			WHERE hold_us IS NOT NULL AND shipped < exportable
			UNION ALL
			SELECT min(requeued_us)
			FROM dead
			WHERE requeued_us IS NOT NULL AND ` + requeuedHere + `
		)`
})

// UntilSuspect returns the time before which Suspect finds no record.
func (o *Outbox) UntilSuspect(ctx context.Context) (time.Duration, error) {
	soonest := sqlite.Forever
	for _, q := range o.queues() {
		delay, err := o.until(ctx, "find the next record on probation", nextSuspectQuery[q], o.requeuedHereArgs()...)
		if err != nil {
			return 0, err
		}
		soonest = min(soonest, delay)
	}
	return soonest, nil
}

// UntilUnreceipted returns the time before which Unreceipted finds no command.
func (o *Outbox) UntilUnreceipted(ctx context.Context) (time.Duration, error) {
	return o.until(ctx, "find the next command without a receipt", "SELECT min(next_us) FROM unreceipted")
}

// UntilRetry returns the time until Drain may return a record that it has held back.
func (o *Outbox) UntilRetry(c *Cursor) time.Duration {
	delay := sqlite.Forever
	switch {
	case c.order.pages >= pagesPerDrain:
		return 0
	case c.order.recheck:
		delay = recheckWait
	}

	for _, retryUS := range c.damaged {
		if d := o.store.Until(retryUS); d > -damageRetry { // an older entry is for a record that is no longer pending
			delay = min(delay, d)
		}
	}
	return delay
}

func (o *Outbox) until(ctx context.Context, operation, query string, args ...any) (time.Duration, error) {
	var dueUS sql.NullInt64
	if err := o.store.Get(sqlite.Brief(ctx, o.store), query, args, &dueUS); err != nil {
		return 0, fmt.Errorf("%s: %w", operation, err)
	}
	if !dueUS.Valid {
		return sqlite.Forever, nil
	}
	return o.store.Until(dueUS.Int64), nil
}
