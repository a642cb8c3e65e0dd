package ticker

import (
	"context"
	"errors"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/executor/internal/validate"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

const (
	lateTick = 2 * time.Second

	// maxStartOrderWait exceeds the time for which a starting node holds steps.
	maxStartOrderWait = 15 * time.Second
)

// accept stores a tick for the schedule's run, or as the start of a new one. It returns 0 if it has stored nothing.
func (p *position) accept(ctx context.Context, tx *sqlite.Tx, tick inbox.Arrival) (row int64, err error) {
	if !ingress.IsMode(p.Run) {
		return inbox.AcceptOnce(ctx, tx, tick)
	}

	tick.Type = journal.Start
	row, _, err = inbox.StartRun(ctx, tx, tick, p.Spec.String(), p.Run == ingress.ModeOverlap)
	if errors.Is(err, validate.ErrConflict) { // the same tick, with another count of missed ones
		return 0, nil
	}
	return row, err
}

// followsLateStart reports whether a late tick should wait for the first step of a run that another has just started.
// After downtime, the workflow of the morning then sends its command before that of the evening.
func (t *Ticker) followsLateStart(ctx context.Context, p *position, now clocks) (follows bool, err error) {
	lateUS := now.of(p) - p.latest
	if lateUS < lateTick.Microseconds() {
		return false, nil
	}

	err = t.store.Get(ctx, `SELECT EXISTS (
			SELECT 1
			FROM schedule s
			JOIN inbox i ON i.id = s.input
			WHERE s.run_name IN (?, ?) AND `+inbox.PendingSQL+` AND i.due_us < ?
				AND i.arrived_us > (SELECT clock_us - steady_us FROM meta WHERE id = 1) + ?
		)`,
		[]any{ingress.ModeStart, ingress.ModeOverlap, now.steady - lateUS, now.steady - maxStartOrderWait.Microseconds()},
		&follows)
	return follows, err
}
