package relay

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/outbox"
)

// session is one connection and the records in flight on it. publishLoop passes records to the MQTT client. ackLoop
// waits for their PUBACKs in the same order and commits the acknowledged prefix. The window limits both the number and
// the total size of the records in flight.
//
//	outbox.Drain ─▶ publishLoop ─▶ inFlight ─▶ ackLoop ─▶ outbox.Ack
//	                  ▲  window: records, bytes   │
//	                  └─────── windowFreed ◀──────┘
type session struct {
	r           *Relay
	conn        Conn
	connectedAt time.Time
	outOfBand   sideChannel
	// fence is the number of the session's lease. The outbox rejects its writes once a newer lease exists.
	fence int64
	// watch tells publishLoop of rewinds.
	watch *outbox.Watch

	// inFlight has the records that await their PUBACKs, in publish order. Each has one of the slots, and window limits
	// the sum of their sizes, which is inFlightBytes.
	inFlight      chan inFlightRecord
	slots         chan struct{}
	inFlightBytes atomic.Int64
	window        byteWindow
	// windowFreed wakes publishLoop after a PUBACK or its commit.
	windowFreed retry.Wake
	// flushRequests makes ackLoop commit its batch, and then close the channel that it has received.
	flushRequests chan chan struct{}

	// publishLoop owns the next four fields. lastPublished has, for each branch, the last LSN that it passed to the client.
	lastPublished map[int64]int64
	// inOrder has, by topic, the branch of the batch's last message, if that was neither superseded nor moved by a restore.
	inOrder map[string]int64
	// receiverLate is true after a wait for the receiver has timed out, until the receiver is back.
	receiverLate bool
	// trialTurn is true if a trial may go before the next batch.
	trialTurn bool

	// handledOwn is true once a record that is not the Device's has been acknowledged or skipped, and acked once that is
	// committed. The session has then made progress.
	handledOwn, acked atomic.Bool

	// When the session ends, unacked has the highest LSN of each branch that was published but not acknowledged.
	// firstUnacked is the first record that got no PUBACK, or nil.
	unacked      map[int64]int64
	firstUnacked *inFlightRecord

	mu sync.Mutex
	// committed has, for each branch, the LSN that was acknowledged in the outbox since the last pruneCursor.
	committed map[int64]int64
	// uncommitted has, for each topic, the position of the last message whose PUBACK is not yet committed.
	uncommitted map[string]int64
}

// runSession takes the lease, checks the node's retained state and connects. It then ships records until an error
// occurs or ctx is done.
func (r *Relay) runSession(ctx context.Context) (end sessionResult) {
	// The lease's commit is a durability barrier: after it, every record that Drain can return is on disk.
	fence, err := r.box.Lease(ctx, processID())
	if err != nil {
		return sessionResult{err: err}
	}
	for _, prepare := range r.prepare {
		if err := prepare(ctx, fence); err != nil {
			return sessionResult{err: err}
		}
	}

	r.o.Birth.stopStandby()
	defer r.o.Birth.startStandby(ctx)

	r.health.supervisor.Suspend()
	conn, err := r.dial(ctx) // with a Birth, this is Birth.connect
	r.health.supervisor.Beat()
	if err != nil {
		return sessionResult{err: err, fence: fence}
	}
	defer conn.Close()

	if b := r.o.Birth; b != nil {
		defer b.disconnected()
	}
	defer func() {
		if ctx.Err() != nil {
			r.announceStop(ctx, conn, len(end.unackedBranches) == 0)
		}
	}()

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

	s := r.newSession(conn, fence, watch)
	r.pauseResendsAfterDisconnect()
	r.health.connected(s)
	r.o.Monitor.Up(r.connection)
	return s.run(ctx)
}

// announceStop publishes the last heads, and then the offline state, because Close cancels the will. responsive means
// that the broker has acknowledged all records; otherwise the wait for more PUBACKs would only delay the shutdown.
func (r *Relay) announceStop(ctx context.Context, conn Conn, responsive bool) {
	last, acked := r.repair.announceLastHeads(ctx, conn)
	if b := r.o.Birth; b != nil {
		b.announceOffline(ctx, conn, last, responsive && acked, r.o.Grace)
	}
}

func (r *Relay) newSession(conn Conn, fence int64, watch *outbox.Watch) *session {
	s := &session{
		r:             r,
		conn:          conn,
		fence:         fence,
		connectedAt:   time.Now(),
		watch:         watch,
		slots:         make(chan struct{}, r.o.Window),
		inFlight:      make(chan inFlightRecord, r.o.Window),
		flushRequests: make(chan chan struct{}),
		windowFreed:   retry.NewWake(),
		lastPublished: map[int64]int64{},
		unacked:       map[int64]int64{},
		committed:     map[int64]int64{},
		uncommitted:   map[string]int64{},
	}

	s.outOfBand = sideChannel{channelLock: make(channelLock, 1), s: s}

	s.window.ceiling = maxWindowBytes
	if r.probation.failures > 0 {
		// Start with one record: the fewer are in flight, the sooner a poison record is identified.
		s.window.ceiling = 1
	}
	return s
}

// run runs the session's loops until one of them returns, the connection is lost or ctx is done.
func (s *session) run(ctx context.Context) sessionResult {
	var g run.Group
	flushing, startGrace := context.WithCancel(context.WithoutCancel(ctx))
	defer startGrace()
	acking, endAcking := context.WithCancel(context.WithoutCancel(ctx))
	defer endAcking()

	g.Add(actor(ctx, func(publishing context.Context) error {
		defer startGrace()
		defer close(s.inFlight)
		return s.publishAndFlush(publishing, ctx, acking, startGrace)
	}))

	// ackLoop outlives ctx, because the records in flight get a grace period. With batches, that starts once the publisher
	// has read those to flush, so that a slow disk does not use it up.
	if s.r.o.Batch == 0 {
		startGrace()
	}
	stop := make(chan struct{})
	g.Add(
		recovering(func() error {
			defer endAcking()
			return s.ackLoop(acking, stop)
		}),
		func(error) { context.AfterFunc(flushing, func() { close(stop) }) },
	)

	g.Add(actor(ctx, s.watchConnection))
	for _, loop := range s.r.loops {
		g.Add(actor(ctx, func(ctx context.Context) error { return loop(ctx, &s.outOfBand) }))
	}
	if b := s.r.o.Birth; b != nil {
		g.Add(actor(ctx, func(running context.Context) error {
			defer b.startStandby(ctx) // the other loops may hang in a commit
			return b.run(running, s.conn)
		}))
	}

	err := g.Run()
	return s.finish(cmp.Or(err, context.Cause(ctx), errEnded))
}

// watchConnection returns the reason why the connection was lost, or nil when ctx ends.
func (s *session) watchConnection(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-s.conn.Lost():
	}

	err := s.conn.Err()
	switch {
	case err == nil:
		return errLost
	case errors.Is(err, mqtt.ErrClosed): // another actor closed the connection and will return the real cause
		<-ctx.Done()
		return nil
	}
	return err
}

// finish returns the result of a session whose loops have returned, and passes its unacknowledged records to the relay.
func (s *session) finish(err error) sessionResult {
	end := sessionResult{
		err:       err,
		fence:     s.fence,
		connected: true,
		progress:  s.acked.Load(),
		age:       time.Since(s.connectedAt),
	}

	// A server without a quorum may answer pings but send no PUBACK.
	if errors.Is(err, mqtt.ErrTimeout) && s.r.server != nil {
		end.err = s.r.server.AvoidServer(err)
	}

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
