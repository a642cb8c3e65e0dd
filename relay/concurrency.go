package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/retry"
)

// actor adapts a loop that runs until its context ends to run.Group. A panic in the loop becomes its error.
func actor(ctx context.Context, loop func(context.Context) error) (execute func() error, interrupt func(error)) {
	ctx, cancel := context.WithCancel(ctx)
	return recovering(func() error { return loop(ctx) }), func(error) { cancel() }
}

// recovering wraps actor so that a panic is returned as an error. A panic then ends the session instead of the process.
func recovering(actor func() error) func() error {
	return func() (err error) {
		defer retry.Recover(&err)
		return actor()
	}
}

// startLoop runs loop until ctx is done or stop is called. stop waits for it to return.
func startLoop(ctx context.Context, loop func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		loop(ctx)
	}()

	return func() {
		cancel()
		<-done
	}
}

// withGrace returns a context that outlives parent by the grace period.
func withGrace(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		timer := time.NewTimer(grace)
		defer timer.Stop()

		select {
		case <-ctx.Done():
		case <-timer.C:
			cancel()
		}
	})

	return ctx, func() {
		stop()
		cancel()
	}
}

var alreadyDone = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// channelLock is a mutex that may be held while waiting for the broker. Unlike a sync.Mutex, it lets the clock of a
// synctest bubble advance meanwhile. Its capacity must be 1.
type channelLock chan struct{}

func (l channelLock) Lock()   { l <- struct{}{} }
func (l channelLock) Unlock() { <-l }

func (l channelLock) TryLock() bool {
	select {
	case l <- struct{}{}:
		return true
	default:
		return false
	}
}

// cooldown is a waiting period that can span sessions. The zero value has expired.
type cooldown struct{ end atomic.Pointer[time.Time] }

func (p *cooldown) start(d time.Duration) { p.end.Store(new(time.Now().Add(d))) }

func (p *cooldown) remaining() time.Duration {
	if end := p.end.Load(); end != nil {
		return max(time.Until(*end), 0)
	}
	return 0
}

// guard is the mutex of a struct, for changes that fit into a closure.
type guard struct{ mu sync.Mutex }

func (g *guard) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
}

// watched is a guard whose changes other goroutines wait for.
type watched struct {
	mu sync.Mutex
	// changed is closed and replaced by each update.
	changed chan struct{}
}

func (w *watched) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()

	change()
	if w.changed != nil {
		close(w.changed)
	}
	w.changed = make(chan struct{})
}

// awaitClosed waits until c is closed. It returns the cause of ctx if that ends first.
func awaitClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
