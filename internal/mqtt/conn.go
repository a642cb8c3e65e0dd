package mqtt

import (
	"bufio"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/retry"
)

const (
	readBuffer = 64 << 10
	writeChunk = 16 << 10 // one write(2), one TLS record
	// Publish blocks while more than writeBuffer bytes are unwritten.
	writeBuffer = 256 << 10
	// A buffer that a large message has grown beyond spareBuffer is not reused.
	spareBuffer = 1 << 20
	// minLinkRate is in bytes per second, just under 64 kbit/s. It extends the ping timeout for the data in flight.
	minLinkRate = 7 << 10

	// Writes are coalesced once lingerInFlight messages are in flight. A partial chunk then waits lingerDelay for more
	// data.
	lingerInFlight = 4
	lingerDelay    = time.Millisecond
)

// conn is the connection that paho reads and writes. It buffers reads and coalesces writes, because paho makes three reads
// and one write per packet. It checks every incoming packet (see Read). It also takes over the timeouts that paho handles
// badly:
//
//   - Write never blocks, so no paho goroutine waits to write to the network. Instead, admit blocks the publisher and the
//     flusher detects a stall. (In paho, a blocked write also blocks the ping that should detect it.)
//   - conn sends pings and times them. paho waits a fixed time for the response, which kills a healthy connection when the
//     ping is queued behind a full window on a slow link, or when the consumer is not reading messages.
//
// The first error that ends the connection is the one reported. It is passed to onFailure before any paho token fails.
type conn struct {
	*transport
	o         Options
	onFailure func(error)
	// The reader calls deliver, which may block it.
	deliver func(Message)
	// The reader calls awaitConsumer before it allocates a payload. It may be nil.
	awaitConsumer func(size int)
	roundTrip     time.Duration // set once, after the CONNACK
	in            *bufio.Reader
	done          chan struct{}  // closed when the connection ends
	wakePinger    retry.Wake     // ends the pinger's sleep on an idle connection
	tasks         sync.WaitGroup // the flusher, the pinger and the subscribing goroutine
	inbound       inboundFlow

	mu          sync.Mutex
	hasData     *sync.Cond // the flusher waits here for data to write
	hasCapacity *sync.Cond // admit waits here for the flusher
	buf         []byte     // data not yet passed to the flusher
	spare       []byte
	queued      int  // bytes not yet written, in buf or held by the flusher
	admitted    int  // messages that passed admit but that paho has not written yet
	draining    bool // close after the last queued byte is written
	err         error
	lastSend    time.Time // when paho or the pinger last wrote
	lastFlush   time.Time // when the flusher last wrote
	readAtSend  int64     // the value of received at lastSend
	pingerIdle  bool      // the pinger sleeps until the next ping is due, or until markActive
	partialRead bool      // the reader is waiting for the rest of a message
	inFlight    inFlightPackets
	requests    map[uint16]expectedReply // SUBSCRIBE and UNSUBSCRIBE packets in flight, by packet ID
	window      window

	started  time.Time
	lastRead atomic.Int64 // time of the last network read, in nanoseconds since started
	// readingSince is when paho's blocked network read began, in nanoseconds since started. It is 0 if paho is not
	// reading.
	readingSince atomic.Int64
	connack      atomic.Int32 // the CONNACK return code plus 1; 0 before the CONNACK
	received     atomic.Int64 // bytes read

	// used by the reader only
	reply       []byte // the part of a checked packet that paho has not read yet
	replyBuffer [3 + maxReply]byte
}

func newConn(l *transport, o Options, failed func(error)) *conn {
	c := &conn{transport: l, o: o, onFailure: failed, done: make(chan struct{}), requests: map[uint16]expectedReply{},
		wakePinger: retry.NewWake(),
		inbound:    inboundFlow{changed: retry.NewWake()},
		inFlight:   inFlightPackets{packets: map[uint16]sentPacket{}},
		window:     window{next: o.Throttle.resumeAt(), turn: make(chan struct{}, 1), freed: retry.NewWake()}}
	c.hasData, c.hasCapacity = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	c.in = bufio.NewReaderSize(networkReader{c}, readBuffer)
	c.started = time.Now()
	c.lastSend, c.lastFlush = c.started, c.started
	c.tasks.Add(1)
	go c.flush()
	return c
}

func (c *conn) lastReadTime() time.Time { return c.started.Add(time.Duration(c.lastRead.Load())) }

// networkReader reads from the network to fill the read buffer. It records when and how much it reads.
type networkReader struct{ c *conn }

func (s networkReader) Read(p []byte) (int, error) {
	s.c.readingSince.Store(int64(time.Since(s.c.started)))
	n, err := s.c.transport.Read(p)
	s.c.readingSince.Store(0)
	if n > 0 {
		s.c.lastRead.Store(int64(time.Since(s.c.started)))
		s.c.received.Add(int64(n))
	}
	return n, err
}

// Write queues one whole packet. It fails only after the connection has ended.
func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		return 0, c.err
	}
	if c.draining {
		return len(p), nil // no packet may follow a DISCONNECT
	}

	start := len(c.buf)
	c.buf = append(c.buf, p...)
	switch p[0] >> 4 {
	case packetConnect:
		setKeepAlive(c.buf[start:], c.o.KeepAlive)
	case packetSubscribe, packetUnsubscribe:
		id, want := parseRequest(p)
		c.requests[id] = want
	case packetPingreq:
		c.inFlight.pingSent()
		c.inbound.pingSent()
	case packetPuback:
		c.inbound.pubackSent()
	case packetPublish:
		if p[0]&6 != 0 { // at QoS 0 there is no PUBACK
			c.inFlight.sent(publishID(p), len(p))
		}
		c.admitted--
		c.hasCapacity.Broadcast()
	}

	c.queued += len(p)
	c.lastSend, c.readAtSend = time.Now(), c.received.Load()
	c.markActive()
	if start == 0 || start < writeChunk && len(c.buf) >= writeChunk {
		c.hasData.Signal()
	}
	return len(p), nil
}

// admit waits until the write buffer has capacity for another message, or the connection has ended.
func (c *conn) admit() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.queued > writeBuffer && c.err == nil && !c.draining {
		c.hasCapacity.Wait()
	}
	if c.draining && c.err == nil {
		return ErrClosed
	}
	c.admitted++
	return c.err
}

// cancelAdmit undoes reserve and admit for a message that paho rejected.
func (c *conn) cancelAdmit(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.window.release(size)
	c.admitted--
	c.hasCapacity.Broadcast()
}

func (c *conn) flush() {
	defer c.tasks.Done()
	c.mu.Lock()
	defer c.mu.Unlock()

	for {
		for len(c.buf) == 0 && c.err == nil && !c.draining {
			c.hasData.Wait()
		}

		// With several messages in flight, more are likely to follow, so wait briefly for them. A write(2) for every few
		// messages costs a tenth of the relay's throughput.
		if len(c.inFlight.packets) >= lingerInFlight && len(c.buf) < writeChunk && c.err == nil && !c.draining {
			limit := time.AfterFunc(lingerDelay, func() { c.mu.Lock(); c.hasData.Signal(); c.mu.Unlock() })
			c.hasData.Wait()
			limit.Stop()
		}

		if c.err != nil {
			return
		}
		if len(c.buf) == 0 { // drained
			c.mu.Unlock()
			c.closeWrite() // the peer then closes its side, which ends paho's reader; shutdown limits the wait
			c.mu.Lock()
			return
		}

		b := c.buf
		c.buf = c.spare[:0]
		for rest := b; len(rest) > 0; {
			n := min(len(rest), writeChunk)
			c.mu.Unlock()
			_, err := c.transport.Write(rest[:n])
			if err != nil {
				err = c.end(classify("write", err), true)
			}
			c.mu.Lock()
			if err != nil {
				return
			}

			rest = rest[n:]
			c.queued -= n
			c.lastFlush = time.Now()
			if c.queued <= writeBuffer {
				c.hasCapacity.Broadcast()
			}
		}

		if c.spare = b; cap(b) > spareBuffer {
			c.spare = nil
		}
	}
}

// shutdown sends a DISCONNECT after all queued data, closes the write side, and waits until the broker closes the
// connection or ctx is done. Closing first would reset the connection if unread data had arrived, and the broker would lose
// the last packets.
func (c *conn) shutdown(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { c.end(ErrClosed, false) })()
	c.mu.Lock()
	for c.admitted > 0 && c.err == nil {
		c.hasCapacity.Wait()
	}
	if c.err == nil {
		c.buf = append(c.buf, packetDisconnect<<4, 0)
		c.queued += 2
		c.draining = true
	}
	c.hasData.Signal()
	c.hasCapacity.Broadcast()
	c.mu.Unlock()
	<-c.done
	c.tasks.Wait()
}

// abort closes the connection and discards unsent data, including data in the kernel's send buffer.
func (c *conn) abort() {
	_ = c.tcp.SetLinger(0)
	c.end(ErrClosed, false)
	c.tasks.Wait()
}

// Close is called by paho when it drops the connection. paho reports its reason to session separately.
func (c *conn) Close() error {
	c.end(ErrClosed, false)
	return nil
}

func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// end closes the connection and returns the reason from the first call. If report is set, the first call also passes the
// reason to onFailure. The reason is set before the socket closes, so that paho's reader sees it instead of a closed-socket
// error.
func (c *conn) end(reason error, report bool) error {
	c.mu.Lock()
	first := c.err == nil
	if first {
		c.err = reason
		close(c.done)
	}
	reason = c.err
	c.hasData.Broadcast()
	c.hasCapacity.Broadcast()
	c.mu.Unlock()
	if first {
		_ = c.tcp.Close()
		if report {
			c.onFailure(reason)
		}
	}
	return reason
}
