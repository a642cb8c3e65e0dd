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
)

// Unit is one all-or-nothing piece of a write transaction. It may run more than once and must keep nothing in memory
// before Write returned nil. It must not call Write: it runs on the goroutine that would answer.
type Unit func(ctx context.Context, tx *Tx) error

// Write runs unit in a transaction with whatever else is waiting and returns once its fate is known: nil only after the
// COMMIT that holds it was fsynced; the unit's own error if it refused. With any error but ErrCommitUnknown nothing was changed.
// ctx bounds the wait for a place, not the commit.
func (s *Store) Write(ctx context.Context, unit Unit) error {
	s.priority.enter()
	defer s.priority.leave()
	return s.write(ctx, unit)
}

// WriteBulk is Write for background work. It is as durable, but it yields to other writes and has no priority itself.
func (s *Store) WriteBulk(ctx context.Context, unit Unit) error {
	s.GiveWay()
	return s.write(ctx, unit)
}

func (s *Store) write(ctx context.Context, unit Unit) error {
	if s.writer == nil {
		return fmt.Errorf("write %s: opened for reading", s.path)
	}
	err := s.writer.submit(ctx, unit)
	if isDiskFull(err) {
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
	done  chan error // buffered: the writer never waits for its caller
}

// writer is the goroutine that owns the one writing connection.
type writer struct {
	path     string
	id       string // in meta.writer
	o        Options
	log      *slog.Logger
	queue    chan *request
	quit     chan struct{}
	once     sync.Once
	done     chan struct{}
	closeErr error // read only after done is closed

	clock     *clock
	seq       int64      // of its last transaction, committed or not
	lastTimes timestamps // of that transaction
	connection
	capacity         int // free places in the current group
	nextWALCheck     time.Time
	truncateFailures int // consecutive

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
			Name: "postrider_commit_duration_seconds", Help: "Time of a group's transaction, BEGIN to COMMIT.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		units: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "postrider_commit_units", Help: "Units in a group.", Buckets: prometheus.ExponentialBuckets(1, 2, 8),
		}),
	}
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
	for _, c := range w.registered { // not another store's, which Unregister could not tell from its own
		w.o.Metrics.Unregister(c)
	}
	return w.connection.close()
}

func (w *writer) submit(ctx context.Context, unit Unit) error {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	r := &request{unit: unit, done: make(chan error, 1)}
	select {
	case <-w.quit:
		return ErrClosed
	default:
	}
	select {
	case w.queue <- r:
	case <-w.quit:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		if r.state.CompareAndSwap(requestQueued, requestCancelled) {
			return context.Cause(ctx)
		}
	case <-w.done:
		select {
		case err := <-r.done:
			return err
		default: // it came in after the writer looked for the last time
			return ErrClosed
		}
	}
	select {
	case err := <-r.done: // taken: only the COMMIT can tell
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
	defer close(w.done)                         // answers what still waits
	defer func() { w.closeErr = w.cleanup() }() // also when a unit called runtime.Goexit
	for {
		select {
		case <-w.quit:
			return
		case r := <-w.queue:
			now := w.o.Clocks.Wall()
			w.groupStarted.Store(&now)
			w.capacity = w.o.MaxGroup
			w.commitGroup(w.fillGroup(w.addToGroup(nil, r)), false)
			w.truncateWAL()
			w.groupStarted.Store(nil)
		}
	}
}

// addToGroup adds r to the group, unless its caller has given up.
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

// sleep waits for d. It returns false if the store is closed first.
func (w *writer) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-w.quit:
		return false
	}
}
