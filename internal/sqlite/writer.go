package sqlite

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/retry"
)

// Unit is a write unit: an atomic part of a write transaction. A unit may run more than once, so the caller must not act on
// its results or cache them until Write returns nil. A unit must not call Write, because it runs on the writer's goroutine
// and would deadlock.
type Unit func(ctx context.Context, tx *Tx) error

// Write runs unit in a transaction, together with any other queued units, and waits for the outcome. It returns nil only
// after the commit has been fsynced. If the unit returns an error, Write returns that error. After any error other than
// ErrCommitUnknown, the unit has changed nothing.
//
// ctx limits only the time that the unit waits in the queue. Once the writer has dequeued the unit, Write waits for the
// commit.
func (s *Store) Write(ctx context.Context, unit Unit) error {
	s.priority.enter()
	defer s.priority.leave()
	return s.write(ctx, unit)
}

// WriteBulk is like Write, but for background work. It is equally durable. It first yields to foreground writes, and other
// bulk work does not yield to it.
func (s *Store) WriteBulk(ctx context.Context, unit Unit) error {
	s.GiveWay()
	return s.write(ctx, unit)
}

func (s *Store) write(ctx context.Context, unit Unit) error {
	if err := s.checkWrite(ctx); err != nil {
		return err
	}
	return asDiskFull(s.writer.submit(ctx, &request{unit: unit, done: make(chan error, 1)}))
}

// asDiskFull makes an error that means a full disk match ErrFull.
func asDiskFull(err error) error {
	if IsDiskFull(err) && !errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

const (
	requestQueued = iota
	requestTaken
	requestCancelled
)

type request struct {
	unit  Unit
	state atomic.Int32
	done  chan error // buffered, so that the writer never waits for the caller

	turn   bool      // the unit is that of a Turn
	queued time.Time // set only for a turn

	deferred    bool     // the unit waits for a transaction that another write starts; see Store.Defer
	madeRoom    bool     // the unit has failed on a full disk, and is being retried
	afterCommit []func() // the callbacks from the unit's latest run
}

func (r *request) mayBeNewerThan(t time.Time) bool { return !r.turn || r.queued.After(t) }

// writer holds the state of the goroutine that owns the store's write connection.
type writer struct {
	path     string
	id       string // random; stored in meta.writer
	o        Options
	log      *slog.Logger
	queue    chan *request
	turns    turnQueue
	quit     chan struct{}
	once     sync.Once
	done     chan struct{}
	closeErr error // read only after done is closed

	deferredMu sync.Mutex
	deferred   []*request // the requests of Store.Defer that wait for the next transaction

	spare   *spareFile // nil without Options.Spare
	notices noticeLog
	clock   *clock
	changes *changes
	seq     int64 // sequence number of this writer's last transaction, committed or not
	connection
	capacity         int // number of units that may still join the current group
	nextWALCheck     time.Time
	truncateFailures int // consecutive failed attempts to truncate the WAL

	walLimit        atomic.Int64 // the size that the WAL normally stays within; see Store.LimitWAL
	walLimitChanged chan struct{}

	gathering gathering

	// unrevisable marks the statements that have met a damaged page, and that revise therefore leaves out.
	unrevisable [len(revisionStatements)]bool

	groupStarted atomic.Pointer[time.Time]     // nil while no group is in flight
	lastFailure  atomic.Pointer[commitFailure] // caused by the store, not by a unit; nil after a successful commit

	duration   prometheus.Histogram
	units      prometheus.Histogram
	registered []prometheus.Collector
}

// commitFailure records why and when a commit failed.
type commitFailure struct {
	err error
	at  time.Time
}

func (w *writer) recordFailure(err error) {
	w.lastFailure.Store(&commitFailure{err, w.o.Clocks.Wall()})
}

func newWriter(ctx context.Context, path string, clock *clock, o Options) (*writer, error) {
	w := &writer{
		path: path, id: rand.Text(), o: o, log: o.Logger.With("component", "store"), clock: clock,
		queue: make(chan *request, 4096), quit: make(chan struct{}), done: make(chan struct{}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "postrider_commit_duration_seconds", Help: "Duration of write transactions, from BEGIN to the end of COMMIT.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		units: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "postrider_commit_units", Help: "Number of write units per transaction.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 8),
		}),
	}
	w.turns.requests = make(chan *request, 4096)
	w.notices = noticeLog{log: w.log, history: map[string]*noticeHistory{}}
	w.walLimit.Store(DefaultWALLimit)
	w.walLimitChanged = make(chan struct{}, 1)

	l, err := w.connect(ctx)
	if err != nil {
		return nil, err
	}
	w.connection = l
	if err := w.recoverWAL(ctx); err != nil {
		return nil, errors.Join(err, l.close())
	}
	if err := clock.load(ctx, w.conn); err != nil {
		return nil, errors.Join(err, l.close())
	}

	if o.Metrics != nil {
		for _, c := range []prometheus.Collector{w.duration, w.units} {
			if err := o.Metrics.Register(c); err != nil {
				return nil, errors.Join(err, w.cleanup())
			}
			w.registered = append(w.registered, c)
		}
	}
	return w, nil
}

// cleanup unregisters the metrics and closes the connection.
func (w *writer) cleanup() error {
	w.notices.close()
	for _, c := range w.registered { // only its own: Unregister would also remove another store's identical collectors
		w.o.Metrics.Unregister(c)
	}

	defer w.spare.refill(spareForStart, workingBytes/2) // closing removes the WAL, whose space the next start needs
	return w.connection.close()
}

func (w *writer) enqueue(ctx context.Context, r *request) error {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	if retry.Closed(w.quit) {
		return ErrClosed
	}

	queue := w.queue
	if r.turn {
		queue = w.turns.requests
	}
	select {
	case queue <- r:
		return nil
	case <-w.quit:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (w *writer) submit(ctx context.Context, r *request) error {
	if err := w.enqueue(ctx, r); err != nil {
		return err
	}

	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		if r.state.CompareAndSwap(requestQueued, requestCancelled) {
			return context.Cause(ctx)
		}
	case <-w.done:
	}
	return w.await(r) // the writer has stopped or dequeued the request, so ctx no longer matters
}

// await returns the result of a request, or ErrClosed if the writer stops without running it.
func (w *writer) await(r *request) error {
	select {
	case err := <-r.done:
		return err
	case <-w.done:
		select {
		case err := <-r.done:
			return err
		default:
			return ErrClosed
		}
	}
}

func (w *writer) close() error {
	w.once.Do(func() { close(w.quit) })
	<-w.done
	return w.closeErr
}

func (w *writer) loop() {
	defer close(w.done)                         // makes the remaining requests return ErrClosed
	defer func() { w.closeErr = w.cleanup() }() // runs even if a unit calls runtime.Goexit

	pause := time.NewTimer(Forever)
	for {
		select {
		case <-w.quit:
			return
		case <-pause.C:
			w.checkpointInPause()
		case <-w.walLimitChanged:
			w.nextWALCheck = time.Time{}
			w.truncateWAL()
		case <-w.turns.rest:
			w.turns.rest = nil
		case r := <-w.turns.ready():
			w.runGroup(r, pause)
		case r := <-w.queue:
			w.runGroup(r, pause)
		}
	}
}

// runGroup commits the group that begins with a request. It sets pause if a checkpoint is nearly due.
func (w *writer) runGroup(first *request, pause *time.Timer) {
	now := w.o.Clocks.Wall()
	w.groupStarted.Store(&now)
	w.capacity = w.o.MaxGroup
	w.commitGroup(w.withDeferred(w.fillGroup(w.addToGroup(nil, first))), false)
	w.truncateWAL()
	w.groupStarted.Store(nil)
	w.turns.endGroup()
	w.leaveGap()

	pause.Stop()
	if w.walBuffer.offset >= checkpointBytes(w.walTarget)/16*15 {
		pause.Reset(writeGap)
	}
}

// addToGroup adds r to the group, unless its caller has cancelled it.
func (w *writer) addToGroup(group []*request, r *request) []*request {
	if !r.state.CompareAndSwap(requestQueued, requestTaken) {
		return group
	}
	w.capacity--
	return append(group, r)
}

// fillGroup adds queued requests to the group until it is full. It does not block.
func (w *writer) fillGroup(group []*request) []*request {
	for w.capacity > 0 && len(w.queue) > 0 {
		group = w.addToGroup(group, <-w.queue)
	}
	return group
}

// waiting counts the requests that could start now.
func (w *writer) waiting() int { return len(w.queue) + len(w.turns.ready()) }

// sleep waits for d. It returns false if the store is closed first.
func (w *writer) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.quit:
		return false
	}
}
