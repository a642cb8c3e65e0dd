package ticker

import (
	"cmp"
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

	// maxLateStartWait exceeds the time for which a starting node holds steps.
	maxLateStartWait = 15 * time.Second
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

// expect returns the input that accept will probably store, if any.
func (p *position) expect(ctx context.Context, store *sqlite.Store, tick inbox.Arrival) []inbox.Arrival {
	if !ingress.IsMode(p.Run) {
		return []inbox.Arrival{tick}
	}

	tick.Type = journal.Start
	return inbox.ExpectStart(ctx, store, tick, p.Spec.String(), p.Run == ingress.ModeOverlap)
}

// startsOnTime reports whether the due tick starts a run and is not late. Such a tick waits for nothing.
func (p *position) startsOnTime(now clocks) bool {
	return ingress.IsMode(p.Run) && now.of(p)-p.latest < lateTick.Microseconds()
}

// lateStartWaits reports whether a tick that is late, as after downtime, should let other work go first. The run that the
// downtime has interrupted can then end, and the workflow of the morning sends its command before that of the evening.
func (t *Ticker) lateStartWaits(ctx context.Context, p *position, now clocks) (waits bool, err error) {
	lateUS := now.of(p) - p.latest
	p.triedUS = cmp.Or(p.triedUS, now.steady)
	if p.startsOnTime(now) || now.steady-p.triedUS > maxLateStartWait.Microseconds() {
		return false, nil
	}

	err = t.store.Get(ctx, `SELECT EXISTS (
			SELECT 1
			FROM schedule s
			JOIN inbox i ON i.id = s.input
			JOIN run r ON r.id = i.run
			WHERE s.run_name IN (?, ?) AND `+inbox.PendingSQL+` AND i.due_us < ? AND r.status <> 'paused'
		)`,
		[]any{ingress.ModeStart, ingress.ModeOverlap, now.steady - lateUS}, &waits)
	if err != nil {
		return waits, err
	}
	if waits {
		return true, nil
	}
	return inbox.SeriesIsBusy(ctx, t.store, p.Agent, p.Spec.String())
}
