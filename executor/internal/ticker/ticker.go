// Package ticker turns the ticks of schedules into inputs, and likewise the connections to the devices' broker.
//
// A tick is stored in the same transaction as its schedule's position, so it counts once whenever the process is
// killed. Only the latest due tick of a schedule is stored; it reports the earlier ones as missed. A schedule has at
// most one pending input, and the ticks for one run are stored in the order of their times.
//
// Most of its tests are in package executor.
package ticker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"postrider/executor/internal/inbox"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/schedule"
	"postrider/internal/sqlite"
)

// Schedule sends an input to a run of the default tenant at each tick.
type Schedule struct {
	Spec schedule.Spec
	// If Run is ingress.ModeStart or ModeOverlap, each tick starts a run.
	Agent, Run string

	OriginalName string // optional: the text from which Run was derived
}

// Ticker stores the ticks of a node's schedules. It is not safe for concurrent use.
type Ticker struct {
	store     *sqlite.Store
	write     inbox.WriteFunc
	log       *slog.Logger
	throttle  retry.Throttle
	ticks     *prometheus.CounterVec
	positions []*position
	basis     basis
	unstored  atomic.Pointer[unstoredTicks] // nil before the first Tick
}

// New returns a Ticker for the schedules, which stores ticks through write. reg may be nil.
func New(
	store *sqlite.Store, write inbox.WriteFunc, schedules []Schedule, log *slog.Logger, reg prometheus.Registerer,
) *Ticker {
	ticks := promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
		Name: "postrider_schedule_ticks_total",
		Help: "Ticks of schedules: stored as an input, or missed and reported by a later tick.",
	}, []string{"outcome"})
	ticks.WithLabelValues("stored")
	ticks.WithLabelValues("missed")

	t := &Ticker{store: store, write: write, log: log, ticks: ticks}
	for _, s := range schedules {
		t.positions = append(t.positions, &position{Schedule: s})
	}
	return t
}

// Tick stores the ticks that are due, and reports whether it stored any. A failing schedule does not stop those of
// other runs.
func (t *Ticker) Tick(ctx context.Context) (stored bool, err error) {
	refused := map[string]bool{} // runs that cannot get a tick now, whatever they consume
	defer t.publishUnstored(refused)

	if current := basisOf(t.store.Downtime()); current != t.basis {
		t.basis = current
		for _, p := range t.positions {
			p.loaded = false
		}
	}

	var due []*position
	now := t.now()
	for _, p := range t.positions {
		if !p.Spec.IsInterval() && !sqlite.PlausibleClock(time.UnixMicro(now.wall)) {
			t.warn(p, "the clock is not set")
			continue
		}

		if lerr := t.locate(ctx, p, now.of(p)); lerr != nil || !p.loaded {
			err = errors.Join(err, lerr)
			continue
		}
		p.advance(now.of(p))
		if p.due > 0 {
			due = append(due, p)
		}
	}

	slices.SortStableFunc(due, func(a, b *position) int { return cmp.Compare(now.wallTime(a), now.wallTime(b)) })
	waiting := map[string]bool{} // runs with an earlier tick that is not stored yet
	for _, p := range due {
		if waiting[p.Run] && !p.startsOnTime(now) {
			continue
		}
		ok, ferr := t.fire(ctx, p, now)
		refused[p.Run] = ferr != nil
		if reason, is := errors.AsType[refusalError](ferr); is {
			t.warn(p, string(reason))
			ferr = nil
		}
		waiting[p.Run] = !ok
		stored = stored || ok
		err = errors.Join(err, ferr)
	}

	return stored, err
}

// Delay returns the time until the next tick or the end of a late start's wait, or limit if that is shorter.
func (t *Ticker) Delay(limit time.Duration) time.Duration {
	if len(t.positions) == 0 {
		return limit
	}

	now := t.now()
	us := limit.Microseconds()
	for _, p := range t.positions {
		if p.loaded {
			us = min(us, max(0, p.next-now.of(p)))
		}

		startWaits := p.due > 0 && p.triedUS != 0
		if left := p.triedUS + maxLateStartWait.Microseconds() - now.steady; startWaits && left >= 0 {
			us = min(us, left+1)
		}
	}
	return time.Duration(us) * time.Microsecond
}

// Waiting reports whether the last call of Tick has left a tick unstored or a schedule unloaded.
func (t *Ticker) Waiting() bool {
	return slices.ContainsFunc(t.positions, func(p *position) bool { return p.due > 0 || !p.loaded })
}

// fire stores the latest due tick of a schedule, unless it has to wait.
func (t *Ticker) fire(ctx context.Context, p *position, now clocks) (stored bool, err error) {
	if p.counting {
		return false, nil
	}
	if ok, err := t.mayFire(ctx, p, now); !ok {
		return false, err
	}

	tick := p.input(now, t.basis.revisions)
	tick.Assumed = &ingress.Assumed{}

	var row int64
	err = t.write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		if tx.Downtime().Revisions() != t.basis.revisions {
			return errRevised
		}
		if row, err = p.accept(ctx, tx, tick); err != nil {
			return err
		}
		return p.save(ctx, tx, p.latest, row)
	}, p.expect(ctx, t.store, tick)...)
	if errors.Is(err, errRevised) {
		return false, nil
	}
	if err != nil {
		p.loaded = false // the outcome of the commit may be unknown
		return false, fmt.Errorf("store a tick of schedule %q for run %s: %w", p.Spec, p.Run, err)
	}

	if row != 0 {
		t.ticks.WithLabelValues("stored").Inc()
		t.ticks.WithLabelValues("missed").Add(float64(p.due - 1))
	}
	p.due = 0
	p.triedUS = 0
	return true, nil
}

// errRevised means that the clock was corrected after a tick was computed. The next call of Tick starts over.
var errRevised = errors.New("the downtime was revised")

// refusalError says why a run or the node accepts no tick.
type refusalError string

func (r refusalError) Error() string { return string(r) }

// mayFire reports whether the schedule's run and the node accept a tick, and the previous tick is no longer pending.
func (t *Ticker) mayFire(ctx context.Context, p *position, now clocks) (bool, error) {
	var busy bool
	var agent, status string
	err := t.store.Get(ctx, `SELECT
			EXISTS (SELECT 1 FROM inbox i WHERE i.id = s.input AND `+inbox.PendingSQL+`),
			COALESCE(r.agent, s.agent),
			COALESCE(r.status, '')
		FROM schedule s
		LEFT JOIN run r
			ON r.tenant = ? AND r.name = s.run_name AND s.agent IN (SELECT name FROM agent WHERE hosted = 1)
		WHERE s.run_name = ? AND s.agent = ? AND s.spec = ?`,
		[]any{record.DefaultTenant, p.Run, p.Agent, p.Spec.String()}, &busy, &agent, &status)
	if err == nil && ingress.IsMode(p.Run) {
		busy, err = t.lateStartWaits(ctx, p, now)
	}

	switch {
	case err != nil:
		return false, fmt.Errorf("read schedule %q: %w", p.Spec, err)
	case agent != p.Agent:
		return false, refusalError("the run belongs to agent " + agent)
	case status == "done" || status == "failed":
		return false, refusalError("the run is " + status)
	case busy:
		return false, nil
	}

	err = inbox.OwnIntake(ctx, t.store, record.DefaultTenant)
	if errors.Is(err, inbox.ErrRefused) {
		return false, refusalError(err.Error())
	}
	return err == nil, err
}

// warn logs, once a minute, that a schedule cannot tick until something changes.
func (t *Ticker) warn(p *position, reason string) {
	if t.throttle.Allow(p.Run) {
		t.log.Warn("schedule is waiting", "schedule", p.Spec.String(), "agent", p.Agent, "run", p.Run, "reason", reason)
	}
}

// basis is what the positions assume about the downtime before the boot. They are loaded again when it changes.
type basis struct {
	revisions int
	waiting   bool // the node waits for the clock to be synchronized
}

func basisOf(d sqlite.Downtime) basis { return basis{d.Revisions(), d.WaitUS() != 0} }

// clocks holds the steady time and the wall clock at one moment, in microseconds.
type clocks struct{ steady, wall int64 }

func (t *Ticker) now() clocks {
	steady := t.store.SteadyUS()
	return clocks{steady, steady + t.store.WallOffsetUS()}
}

// of returns the time on a schedule's own clock. An interval uses steady time, so that setting the wall clock does not
// affect it.
func (c clocks) of(p *position) int64 {
	if p.Spec.IsInterval() {
		return c.steady
	}
	return c.wall
}

// wallOffset converts a time on a schedule's own clock to the wall clock.
func (c clocks) wallOffset(p *position) int64 { return c.wall - c.of(p) }

// wallTime returns the wall-clock time of a schedule's latest due tick.
func (c clocks) wallTime(p *position) int64 { return p.latest + c.wallOffset(p) }
