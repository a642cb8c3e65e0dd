package ticker

import (
	"context"
	"fmt"
	"math"
	"slices"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// unstored is the earliest time, on its schedule's clock, that the schedule's next input can have.
type unstored struct {
	// Only the Spec of this position may be used.
	of *position
	us int64
}

// unstoredTicks is the result of the last call of Tick.
type unstoredTicks struct {
	byRun map[string][]unstored
	basis basis
}

// publishUnstored updates what Precedes knows. It leaves out the runs in refused, so that their other inputs do not wait
// for a tick that cannot be stored.
func (t *Ticker) publishUnstored(refused map[string]bool) {
	byRun := map[string][]unstored{}
	for _, p := range t.positions {
		switch {
		case !p.loaded || refused[p.Run]:
			byRun[p.Run] = append(byRun[p.Run], unstored{p, math.MaxInt64})
		case p.due > 0:
			byRun[p.Run] = append(byRun[p.Run], unstored{p, p.latest})
		default:
			byRun[p.Run] = append(byRun[p.Run], unstored{p, p.next})
		}
	}
	t.unstored.Store(&unstoredTicks{byRun, t.basis})
}

// Precedes reports whether the next call of Tick may store an input for a run that belongs before one with the given due
// time. Unlike the other methods, it is safe for concurrent use.
func (t *Ticker) Precedes(ctx context.Context, tx *sqlite.Tx, tenant, run string, dueUS int64) (bool, error) {
	ticks := t.unstored.Load()
	if ticks == nil || tenant != record.DefaultTenant || len(ticks.byRun[run]) == 0 {
		return false, nil
	}

	due := clocks{dueUS, dueUS + tx.WallUS - tx.SteadyUS}
	if ticks.basis == basisOf(tx.Downtime()) &&
		!slices.ContainsFunc(ticks.byRun[run], func(u unstored) bool { return u.us < due.of(u.of) }) {
		return false, nil
	}

	// That tick may in turn be waiting for the run to consume another.
	var pending bool
	err := tx.Get(ctx, `SELECT EXISTS (
			SELECT 1 FROM schedule s JOIN inbox i ON i.id = s.input WHERE s.run_name = ? AND `+inbox.PendingSQL+`
		)`,
		[]any{run}, &pending)
	if err != nil {
		return false, fmt.Errorf("look for the ticks of run %s: %w", run, err)
	}
	return !pending, nil
}
