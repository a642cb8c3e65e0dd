package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// semaphore has as many slots as its capacity.
type semaphore chan struct{}

// tryAcquire takes a slot if one is free. release may be called more than once.
func (s semaphore) tryAcquire() (release func(), ok bool) {
	select {
	case s <- struct{}{}:
		return s.releaseOnce(), true
	default:
		return nil, false
	}
}

func (s semaphore) releaseOnce() func() { return sync.OnceFunc(func() { <-s }) }

// grant is the slot that an authorized request holds: first as a request in flight, and after OpenStream as a stream.
type grant struct {
	response *http.ResponseController
	release  func()
}

type grantKey struct{}

// UseDatabase waits for one of the few slots for admin queries, so that operators cannot take all of the store's read
// connections from the executor and the relay. Call release before writing to the client; it may be called more than once.
// The problem is a 503.
func (a *Access) UseDatabase(ctx context.Context) (release func(), _ *Problem) {
	ctx, cancel := context.WithTimeout(ctx, queryQueueTimeout)
	defer cancel()
	select {
	case a.database <- struct{}{}:
		return a.database.releaseOnce(), nil
	case <-ctx.Done():
		return func() {}, ProblemOf(ctx.Err())
	}
}

// OpenStream moves a request that Authorize returned from the limit on requests in flight to the limit on streams. The
// problem is a 503. Call it once, from the request's handler. Authorize's done also calls release.
//
// OpenStream clears the write deadline, so the caller must set one before each write. Once the request's context has ended,
// a blocked write fails within a second. net/http clears the read deadline itself at the end of the request's body.
func (a *Access) OpenStream(r *http.Request) (release func(), _ *Problem) {
	g, ok := r.Context().Value(grantKey{}).(*grant)
	if !ok {
		return func() {}, NewProblem(http.StatusInternalServerError, "open stream: the request was not authorized")
	}
	releaseSlot, ok := a.streams.tryAcquire()
	if !ok {
		return func() {}, unavailable(reasonFlood, 5*time.Second, "more than %d streams and waiting requests are open", cap(a.streams))
	}

	g.release()
	_ = g.response.SetWriteDeadline(time.Time{}) // fails only if the connection is closed
	interrupted := make(chan struct{})
	stop := context.AfterFunc(r.Context(), func() {
		defer close(interrupted)
		_ = g.response.SetWriteDeadline(time.Now().Add(time.Second))
	})

	g.release = sync.OnceFunc(func() {
		if stop() {
			_ = g.response.SetWriteDeadline(time.Now().Add(responseTimeout)) // for the end of the response
		} else {
			<-interrupted // the deadline must not reach the next request on this connection
		}
		releaseSlot()
	})
	return g.release, nil
}
