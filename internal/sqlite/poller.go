package sqlite

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"postrider/internal/retry"
)

// Forever is the delay of a loop that has nothing to do until something is committed.
const Forever time.Duration = math.MaxInt64

// fallbackPolls is the number of poll intervals without a change after which Wait returns anyway. The scan that follows finds what
// polling cannot see, such as a disk that is filling up or a row that was edited with the sqlite3 shell.
const fallbackPolls = 50

// Waking up costs more than the query of a poll. So while Store.WatchWAL runs, a poller that has found nothing quietPolls times
// polls only every idleInterval, until the WAL is written. A commit becomes visible after its writes and their fsync, so the last
// of the quiet polls follows the request for a notification, and a notification is followed by quiet polls again.
const (
	quietPolls   = 5
	idleInterval = time.Second
)

// Until returns the time until a steady time, which is negative if that has passed, and at most Forever.
func (s *Store) Until(steadyUS int64) time.Duration {
	return time.Duration(min(steadyUS-s.SteadyUS(), Forever.Microseconds())) * time.Microsecond
}

// Poller lets a loop sleep until it may have work. The loop scans the database, calls Wait, and scans again. All pollers of a
// store poll at the same moments and share one query, so their number hardly affects the cost of an idle process.
//
// A Poller is not safe for concurrent use.
type Poller struct {
	// OnIdle is called after each poll that shows that nothing has changed, as a heartbeat. It may be nil.
	OnIdle func()

	store      *Store
	interval   time.Duration
	timer      *time.Timer
	seq, jumps int64 // the values in changes when the loop's last scan started

	quiet   int             // polls that have found nothing since the last notification of a write
	written <-chan struct{} // from walWatch.nextWrite; nil if no notification is expected
}

// Poller returns a Poller for a loop that must notice a commit within interval. Call it before the loop's first scan.
func (s *Store) Poller(interval time.Duration) *Poller {
	p := &Poller{store: s, interval: interval, timer: time.NewTimer(Forever)}
	p.startScan()
	return p
}

func (p *Poller) startScan() {
	p.seq, p.jumps = p.store.changes.seq.Load(), p.store.changes.jumps.Load()
}

// Wait blocks until the loop should scan again, and returns false if ctx ends first. It returns true as soon as
//
//   - wake, which may be nil, delivers a value,
//   - delay has passed,
//   - a poll finds that any process has committed since the last scan started,
//   - a poll finds that the wall clock was set or the machine was suspended, so that delay is out of date,
//   - a poll fails, so that the scan can report the error, or
//   - polls have found nothing for fallbackPolls intervals.
func (p *Poller) Wait(ctx context.Context, wake <-chan struct{}, delay time.Duration) bool {
	defer p.startScan()
	if IsVirtual(p.store) {
		return p.awaitCommit(ctx, wake, delay)
	}

	start := time.Now()
	for left := fallbackPolls * p.interval; left > 0; {
		now, interval := time.Now(), p.interval
		if p.written != nil && p.quiet >= quietPolls {
			interval = max(interval, idleInterval)
		}
		sleep := max(delay, 0) - now.Sub(start)
		poll := sleep > interval // otherwise the scan comes soon enough
		if poll {
			sleep = retry.UntilTick(interval)
		}
		p.timer.Reset(sleep)
		select {
		case <-ctx.Done():
			return false
		case <-wake:
			return true
		case <-p.written:
			p.quiet, p.written = 0, nil
			continue
		case <-p.timer.C:
		}
		if !poll || p.changed() || p.store.poll(ctx, now.Add(sleep)) != nil || p.changed() {
			break
		}
		if p.OnIdle != nil {
			p.OnIdle()
		}
		if p.quiet++; p.written == nil && p.quiet >= quietPolls-1 {
			p.quiet, p.written = quietPolls-1, p.store.changes.wal.nextWrite()
		}
		left -= interval
	}
	return ctx.Err() == nil
}

// awaitCommit is Wait in virtual time, where polls would make a day take minutes, and would delay the work that they find.
func (p *Poller) awaitCommit(ctx context.Context, wake <-chan struct{}, delay time.Duration) bool {
	if next := NextCommit(p.store); !p.changed() {
		p.timer.Reset(delay)
		select {
		case <-ctx.Done():
		case <-wake:
		case <-next:
		case <-p.timer.C:
		}
	}
	return ctx.Err() == nil
}

// RoutineDelay returns how long a loop waits for a periodic check or cleanup that is due after d. In virtual time that waits
// for the next commit, because it would otherwise be most of the cost of a day.
func RoutineDelay(s *Store, d time.Duration) time.Duration {
	if IsVirtual(s) {
		return Forever
	}
	return d
}

// Changed takes the place of Wait in a loop that has its own timer, and relies on the polls of the other loops. It reports
// whether they have noticed a change since its last call.
func (p *Poller) Changed() bool {
	changed := p.changed()
	if changed {
		p.startScan()
	}
	return changed
}

func (p *Poller) changed() bool {
	return p.store.changes.seq.Load() != p.seq || p.store.changes.jumps.Load() != p.jumps
}

// KnownCommit returns the number of the last transaction that s has committed or that one of its pollers has noticed.
func KnownCommit(s *Store) int64 { return s.changes.seq.Load() }

// NextCommit returns a channel that is closed when KnownCommit grows. Call it before the read that it should repeat.
func NextCommit(s *Store) <-chan struct{} {
	for {
		if next := s.changes.next.Load(); next != nil {
			return *next
		}
		next := make(chan struct{})
		s.changes.next.CompareAndSwap(nil, &next)
	}
}

// changes is the state that the pollers of a store share.
type changes struct {
	seq   atomic.Int64 // the highest meta.commit_seq that is known to be visible to readers
	jumps atomic.Int64 // how often a poll has found that a clock jumped
	wal   walWatch

	next atomic.Pointer[chan struct{}] // closed when seq grows (see NextCommit); nil if nobody waits

	polling      chan struct{} // a mutex for the following fields that a context can interrupt; its capacity is 1
	polledAt     time.Time     // when the last successful poll started
	origin       time.Time     // a time on the clock of Go's timers, which stops while the machine is suspended
	steadyOffset int64         // steady time minus the time since origin
	wallOffset   int64         // wall clock minus steady time
}

func (c *changes) init(now timestamps) {
	c.polling, c.origin = make(chan struct{}, 1), time.Now()
	c.steadyOffset, c.wallOffset = now.steady, now.offset
}

// committed notes that the transaction with a sequence number is visible to readers.
func (c *changes) committed(seq int64) {
	for known := c.seq.Load(); known < seq; known = c.seq.Load() {
		if !c.seq.CompareAndSwap(known, seq) {
			continue
		}
		if next := c.next.Swap(nil); next != nil {
			close(*next)
		}
	}
}

// poll updates s.changes, unless another poller has done so since the given time.
func (s *Store) poll(ctx context.Context, since time.Time) error {
	c := &s.changes
	select {
	case c.polling <- struct{}{}:
		defer func() { <-c.polling }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if !c.polledAt.Before(since) {
		return nil
	}

	start, now := time.Now(), s.clock.now()
	steadyOffset := stableOffset(c.steadyOffset, now.steady-start.Sub(c.origin).Microseconds())
	wallOffset := stableOffset(c.wallOffset, now.offset)
	if steadyOffset != c.steadyOffset || wallOffset != c.wallOffset {
		c.steadyOffset, c.wallOffset = steadyOffset, wallOffset
		c.jumps.Add(1)
	}

	if last, now, _ := s.clock.project(); s.writer != nil && now.estimate != last.estimate {
		if err := s.Write(ctx, func(context.Context, *Tx) error { return nil }); err != nil { // stores the estimate
			return err
		}
	}

	var seq int64
	if err := s.Get(Brief(ctx, s), "SELECT commit_seq FROM meta WHERE id = 1", nil, &seq); err != nil {
		return err
	}
	c.committed(seq)
	c.polledAt = start
	return nil
}
