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
// COMMIT that holds it was fsynced; the unit's own error if it refused. With any error but ErrUnknown nothing was changed.
// ctx bounds the wait for a place, not the commit.
func (s *Store) Write(ctx context.Context, unit Unit) error {
	s.way.enter()
	defer s.way.leave()
	return s.write(ctx, unit)
}

// WriteBulk is Write for who calls GiveWay: as durable, but it gives way and is given none.
func (s *Store) WriteBulk(ctx context.Context, unit Unit) error {
	s.GiveWay()
	return s.write(ctx, unit)
}

func (s *Store) write(ctx context.Context, unit Unit) error {
	if s.writer == nil {
		return fmt.Errorf("write %s: opened for reading", s.path)
	}
	err := s.writer.submit(ctx, unit)
	if full(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

const (
	waiting = iota
	taken
	abandoned
)

type request struct {
	unit  Unit
	state atomic.Int32
	done  chan error // buffered: the writer never waits for its caller
}

// writer is the goroutine that owns the one writing connection.
type writer struct {
	path   string
	id     string // in meta.writer
	o      Options
	log    *slog.Logger
	queue  chan *request
	quit   chan struct{}
	once   sync.Once
	ended  chan struct{}
	failed error // of the last close; read after ended

	clock *clock
	seq   int64   // of its last transaction, committed or not
	last  stamped // of the same
	link
	places   int           // that the group in hand has left
	trimAt   time.Time     // not before
	trimWait time.Duration // after the next failure

	since  atomic.Pointer[time.Time] // when the group in hand was taken; nil: none is
	broken atomic.Pointer[failure]   // that the store, and no unit, is to blame for; nil: the last commit succeeded

	duration   prometheus.Histogram
	units      prometheus.Histogram
	registered []prometheus.Collector
}

// failure is why nothing could be committed.
type failure struct {
	err error
	at  time.Time
}

func (w *writer) fail(err error) { w.broken.Store(&failure{err, w.o.Clocks.Wall()}) }

func newWriter(ctx context.Context, path string, clock *clock, o Options) (*writer, error) {
	w := &writer{
		path: path, id: rand.Text(), o: o, log: o.Logger.With("component", "store"), clock: clock,
		queue: make(chan *request, 4096), quit: make(chan struct{}), ended: make(chan struct{}),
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
	w.link = l
	if err := w.inherit(ctx); err != nil {
		return nil, errors.Join(err, l.close())
	}
	if err := clock.open(ctx, w.conn); err != nil {
		return nil, errors.Join(err, l.close())
	}
	if o.Metrics != nil {
		for _, c := range []prometheus.Collector{w.duration, w.units} {
			if err := o.Metrics.Register(c); err != nil {
				return nil, errors.Join(err, w.shut())
			}
			w.registered = append(w.registered, c)
		}
	}
	return w, nil
}

// shut ends the writer for good.
func (w *writer) shut() error {
	for _, c := range w.registered { // not another store's, which Unregister could not tell from its own
		w.o.Metrics.Unregister(c)
	}
	return w.link.close()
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
		if r.state.CompareAndSwap(waiting, abandoned) {
			return context.Cause(ctx)
		}
	case <-w.ended:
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
	case <-w.ended:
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
	<-w.ended
	return w.failed
}

func (w *writer) loop() {
	defer close(w.ended)                   // answers what still waits
	defer func() { w.failed = w.shut() }() // also when a unit called runtime.Goexit
	for {
		select {
		case <-w.quit:
			return
		case r := <-w.queue:
			now := w.o.Clocks.Wall()
			w.since.Store(&now)
			w.places = w.o.MaxGroup
			w.commit(w.gather(w.take(nil, r)), false)
			w.trim()
			w.since.Store(nil)
		}
	}
}

// take adds r to the group, unless its caller has given up.
func (w *writer) take(group []*request, r *request) []*request {
	if !r.state.CompareAndSwap(waiting, taken) {
		return group
	}
	w.places--
	return append(group, r)
}

// gather adds what is waiting to the group, as long as there are places. It waits for nothing.
func (w *writer) gather(group []*request) []*request {
	for w.places > 0 && len(w.queue) > 0 {
		group = w.take(group, <-w.queue)
	}
	return group
}
