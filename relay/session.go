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

// sessionResult describes how a session ended.
type sessionResult struct {
	err             error
	fence           int64           // 0 if the session did not get a lease
	connected       bool            // the connection was established
	progress        bool            // at least one record was acknowledged in the outbox
	unackedBranches []int64         // branches with records that were published but not acknowledged
	firstUnacked    *inFlightRecord // the first record that got no PUBACK, or nil
	age             time.Duration   // how long the session was connected
}

// session is one connection and the records in flight on it. publishLoop passes records to the MQTT client. ackLoop waits
// for their PUBACKs in the same order and commits the acknowledged prefix. The window limits both the number and the total
// size of the records in flight.
//
//	outbox.Drain ─▶ publishLoop ─▶ inFlight ─▶ ackLoop ─▶ outbox.Ack
//	                  ▲  window: records, bytes   │
//	                  └─────── windowFreed ◀──────┘
type session struct {
	r             *Relay
	conn          Conn
	fence         int64
	connectedAt   time.Time
	watch         *outbox.Watch
	slots         chan struct{}       // semaphore: one slot per record in flight
	inFlight      chan inFlightRecord // in publish order
	inFlightBytes atomic.Int64
	windowBytes   atomic.Int64 // current limit for inFlightBytes
	windowFreed   chan struct{}
	outOfBand     channelLock     // held while sending outside the window
	lastPublished map[int64]int64 // per branch, the last LSN passed to the client; owned by publishLoop
	acked         atomic.Bool     // at least one acknowledgement was committed
	unacked       map[int64]int64 // per branch, the highest LSN that was published but not acknowledged when the session ended
	firstUnacked  *inFlightRecord // the first record that got no PUBACK

	burstAt atomic.Pointer[time.Time] // when the burst in flight was sent; nil if there is none

	mu        sync.Mutex
	committed map[int64]int64  // per branch, the LSN acknowledged in the outbox since the last pruneCursor
	retained  map[string]int64 // per topic, the position of the last retained message whose PUBACK is not yet committed
}

// runSession takes the lease, checks the node's retained state and connects. It then ships records until an error occurs
// or ctx is done.
func (r *Relay) runSession(ctx context.Context) (end sessionResult) {
	// The lease's commit is a durability barrier: after it, every record that Drain can return is on disk.
	fence, err := r.box.Lease(ctx, processID())
	if err == nil {
		err = r.box.SetReceiptTimeout(ctx, fence, r.o.ReceiptTimeout)
	}
	if err == nil {
		err = r.startAnnouncingHeads(ctx)
	}
	if err != nil {
		return sessionResult{err: err}
	}
	r.health.supervisor.Suspend()
	conn, err := r.dial(ctx) // with a Birth, this is Birth.connect
	r.health.supervisor.Beat()
	if err != nil {
		return sessionResult{err: err, fence: fence}
	}
	defer conn.Close()
	if b := r.o.Birth; b != nil {
		defer func() {
			if ctx.Err() != nil { // Close cancels the will
				b.announceOffline(ctx, conn, len(end.unackedBranches) == 0, r.o.Grace)
			}
			b.disconnected()
		}()
	}
	r.metrics.sessions.Inc()
	r.metrics.connected.Set(1)
	defer r.metrics.connected.Set(0)
	watch, err := r.box.Watch(ctx)
	if err != nil {
		return sessionResult{err: err, fence: fence}
	}
	defer watch.Close()
	if err := r.box.Connected(ctx, fence); err != nil {
		return sessionResult{err: err, fence: fence}
	}
	r.log.Info("connected", "fence", fence)
	s := &session{r: r, conn: conn, fence: fence, connectedAt: time.Now(), watch: watch,
		slots: make(chan struct{}, r.o.Window), inFlight: make(chan inFlightRecord, r.o.Window),
		windowFreed: make(chan struct{}, 1), outOfBand: make(channelLock, 1),
		lastPublished: map[int64]int64{}, unacked: map[int64]int64{}, committed: map[int64]int64{}, retained: map[string]int64{}}
	s.windowBytes.Store(initialWindowBytes)
	if r.probation.failures > 0 {
		s.windowBytes.Store(1) // start with one record: the fewer are in flight, the sooner a poison record is identified
	}
	r.pauseResendsAfterCut()
	r.health.connected(s)
	return s.run(ctx)
}

// run runs the session's loops until one of them returns, the connection is lost or ctx is done.
func (s *session) run(ctx context.Context) sessionResult {
	end := sessionResult{fence: s.fence, connected: true}
	var g run.Group
	{ // publisher
		publishing, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error { defer close(s.inFlight); return s.publishLoop(publishing) }), func(error) { cancel() })
	}
	{ // acknowledgements: continues for the grace period while records are in flight
		stop := make(chan struct{})
		g.Add(recovering(func() error { return s.ackLoop(context.WithoutCancel(ctx), stop) }), func(error) { close(stop) })
	}
	{ // connection watcher
		watching, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error {
			select {
			case <-watching.Done():
				return nil
			case <-s.conn.Lost():
			}
			err := s.conn.Err()
			switch {
			case err == nil:
				return errLost
			case errors.Is(err, mqtt.ErrClosed): // another actor closed the connection and will return the real cause
				<-watching.Done()
				return nil
			}
			return err
		}), func(error) { cancel() })
	}
	if s.r.o.Forward != nil { // forwarder
		forwarding, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error { return s.forwardLoop(forwarding) }), func(error) { cancel() })
	}
	if s.r.o.Receiver != nil { // sync requests and receipts arrive through the receiver
		syncing, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error { return s.syncLoop(syncing) }), func(error) { cancel() })
		announcing, stop := context.WithCancel(ctx)
		g.Add(recovering(func() error { return s.r.announceHeadsLoop(announcing) }), func(error) { stop() })
		retrying, end := context.WithCancel(ctx)
		g.Add(recovering(func() error { return s.retryCommandsLoop(retrying) }), func(error) { end() })
	}
	if s.r.o.Birth != nil { // state announcements
		announcing, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error { return s.r.o.Birth.run(announcing, s.conn) }), func(error) { cancel() })
	}
	end.err = g.Run()
	end.age = time.Since(s.connectedAt)
	if end.err == nil {
		if end.err = context.Cause(ctx); end.err == nil {
			end.err = errEnded
		}
	}
	if errors.Is(end.err, mqtt.ErrTimeout) && s.r.server != nil { // a server without a quorum may answer pings but send no PUBACK
		end.err = s.r.server.AvoidServer(end.err)
	}
	end.progress = s.acked.Load()
	for f := range s.inFlight { // closed by the publisher
		s.markUnacked(f)
	}
	end.firstUnacked = s.firstUnacked
	for branch, lsn := range s.unacked {
		s.r.unacked[branch] = max(s.r.unacked[branch], lsn)
		end.unackedBranches = append(end.unackedBranches, branch)
	}
	return end
}
