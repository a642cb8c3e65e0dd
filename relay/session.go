package relay

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

// ended is how a session ended.
type ended struct {
	err       error
	fence     int64   // 0: none was taken
	connected bool    // there was one
	progress  bool    // something was acknowledged
	inFlight  []int64 // branches with records published and not acknowledged
	first     *flight // the first of these records; nil: none
	age       time.Duration
}

// session is one connection and what is under way on it. Two goroutines share it: publish hands records to the client,
// settle waits for their PUBACKs in the same order and acknowledges the contiguous prefix.
//
//	outbox.Drain ─▶ publish ─▶ flights ─▶ settle ─▶ outbox.Ack
//	                  ▲  window: records, bytes │
//	                  └───────── room ◀─────────┘
type session struct {
	r         *Relay
	conn      Conn
	fence     int64
	began     time.Time // connected
	watch     *outbox.Watch
	slots     chan struct{} // one place per record in flight
	flights   chan flight   // in the order of publishing
	bytes     atomic.Int64  // in flight
	window    atomic.Int64  // bytes that may be
	room      chan struct{}
	beside    sync.Mutex      // who holds it may send what is no flight
	handed    map[int64]int64 // per branch, the last LSN handed to the client; the publisher's
	acked     atomic.Bool     // something was
	left      map[int64]int64 // per branch, the highest LSN without a PUBACK at the end
	leftFirst *flight         // the first of them

	burstAt atomic.Pointer[time.Time] // since when the holder of beside waits for PUBACKs; nil: it does not

	mu      sync.Mutex
	settled map[int64]int64 // per branch, LSN acknowledged in the outbox since publish last looked
}

// runSession takes the lease, connects and ships until something ends it.
func (r *Relay) runSession(ctx context.Context) ended {
	// The barrier: whatever Drain will see is durable after this commit.
	fence, err := r.box.Lease(ctx, holder())
	if err == nil {
		err = r.box.SetReceiptTimeout(ctx, fence, r.o.ReceiptTimeout)
	}
	if err != nil {
		return ended{err: err}
	}
	if r.o.Birth != nil {
		if err := r.o.Birth.look(ctx); err != nil {
			return ended{err: err, fence: fence}
		}
	}
	conn, err := r.dial(ctx)
	if err != nil {
		return ended{err: err, fence: fence}
	}
	defer conn.Close()
	r.m.sessions.Inc()
	r.m.connected.Set(1)
	defer r.m.connected.Set(0)
	watch, err := r.box.Watch(ctx)
	if err != nil {
		return ended{err: err, fence: fence}
	}
	defer watch.Close()
	if err := r.box.Connected(ctx, fence); err != nil {
		return ended{err: err, fence: fence}
	}
	r.log.Info("connected", "fence", fence)
	s := &session{r: r, conn: conn, fence: fence, began: time.Now(), watch: watch, slots: make(chan struct{}, r.o.Window), flights: make(chan flight, r.o.Window),
		room: make(chan struct{}, 1), handed: map[int64]int64{}, left: map[int64]int64{}, settled: map[int64]int64{}}
	s.window.Store(firstBytes)
	if r.probation.ends > 0 {
		s.window.Store(1) // one record at first: the fewer are in flight at the next end, the sooner it is clear which one it was
	}
	r.c.connected(s)
	if r.o.Birth == nil {
		return s.run(ctx)
	}
	if _, err := r.o.Birth.say(ctx, conn, true); err != nil { // before the first record
		return ended{err: err, fence: fence, connected: true}
	}
	end := s.run(ctx)
	if ctx.Err() != nil {
		r.o.Birth.end(ctx, conn, len(end.inFlight) == 0, r.o.Grace)
	}
	return end
}

// run ends when its first actor does: the publisher, the settler, the connection, or ctx.
func (s *session) run(ctx context.Context) ended {
	end := ended{fence: s.fence, connected: true}
	var g run.Group
	{ // publisher
		publishing, cancel := context.WithCancel(ctx)
		g.Add(guard(func() error { defer close(s.flights); return s.publish(publishing) }), func(error) { cancel() })
	}
	{ // settler: stays for the grace period after the others, for what is in flight
		stop := make(chan struct{})
		g.Add(guard(func() error { return s.settle(context.WithoutCancel(ctx), stop) }), func(error) { close(stop) })
	}
	{ // connection
		watching, cancel := context.WithCancel(ctx)
		g.Add(guard(func() error {
			select {
			case <-watching.Done():
				return nil
			case <-s.conn.Lost():
			}
			err := s.conn.Err()
			switch {
			case err == nil:
				return errLost
			case errors.Is(err, mqtt.ErrClosed): // by another actor, which has the reason
				<-watching.Done()
				return nil
			}
			return err
		}), func(error) { cancel() })
	}
	if s.r.o.Forward != nil { // forwarder
		forwarding, cancel := context.WithCancel(ctx)
		g.Add(guard(func() error { return s.forward(forwarding) }), func(error) { cancel() })
	}
	if s.r.o.Receiver != nil { // what others ask and say comes by it
		answering, cancel := context.WithCancel(ctx)
		g.Add(guard(func() error { return s.answer(answering) }), func(error) { cancel() })
		repeating, end := context.WithCancel(ctx)
		g.Add(guard(func() error { return s.repeat(repeating) }), func(error) { end() })
	}
	if s.r.o.Birth != nil { // herald
		telling, cancel := context.WithCancel(ctx)
		g.Add(guard(func() error { return s.r.o.Birth.goOn(telling, s.conn) }), func(error) { cancel() })
	}
	end.err = g.Run()
	end.age = time.Since(s.began)
	if end.err == nil {
		if end.err = context.Cause(ctx); end.err == nil {
			end.err = errEnded
		}
	}
	end.progress = s.acked.Load()
	for f := range s.flights { // closed by the publisher
		s.unsettled(f)
	}
	end.first = s.leftFirst
	for branch, lsn := range s.left {
		s.r.sent[branch] = max(s.r.sent[branch], lsn)
		end.inFlight = append(end.inFlight, branch)
	}
	return end
}
