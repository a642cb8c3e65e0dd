package mqtt

import (
	"bufio"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	readBuffer  = 64 << 10
	writeChunk  = 16 << 10  // one write(2), one TLS record
	writeBuffer = 256 << 10 // Publish waits while more than this is not written yet
	spareBuffer = 1 << 20   // a buffer that one huge message has grown beyond this is not kept
	slowestLink = 7 << 10   // bytes per second that a ping grants a link for what is in flight before it: less than 64 kbit/s

	stream    = 4                // so many messages without their PUBACK are one
	lingerFor = time.Millisecond // in a stream, less than a chunk waits so long for company
)

// conn is the connection that paho reads and writes. It buffers reads and joins writes, since paho does three reads and a
// write per packet, and it owns what paho gets wrong about time:
//
//   - Write never blocks, so no goroutine of paho ever waits for the network: admit holds the publisher back instead, and
//     the flusher notices the stall. (In paho a blocked write blocks the ping that should notice it.)
//   - Pings are sent and judged here. paho waits a fixed time for the answer; behind a full window on a slow link, or
//     while the consumer does not take messages, that kills a healthy connection.
//
// The first reason for the end wins, and failed is told it, before any token of paho fails.
type conn struct {
	*link
	o      Options
	failed func(error)
	in     *bufio.Reader
	done   chan struct{}  // closed at the end
	tasks  sync.WaitGroup // flusher, pinger

	mu     sync.Mutex
	work   *sync.Cond // the flusher waits for something to write
	room   *sync.Cond // admit waits for the flusher
	buf    []byte     // not yet handed to the flusher
	spare  []byte
	queued int  // not yet written, in buf or in the flusher's hands
	handed int  // messages that admit let pass and paho has not written yet
	drain  bool // close after the last byte
	err    error
	sent   time.Time // when paho or the pinger last wrote
	moved  time.Time // when the flusher last wrote
	flight flight

	began    time.Time
	received atomic.Int64 // when the network was last read, in nanoseconds since began
	reading  atomic.Int64 // since when paho waits for the network, likewise; 0: it is busy with what it has
	connack  atomic.Int32 // return code + 1 of the CONNACK
	frames   frames       // used by the reader only
}

func newConn(l *link, o Options, failed func(error)) *conn {
	c := &conn{link: l, o: o, failed: failed, done: make(chan struct{})}
	c.work, c.room = sync.NewCond(&c.mu), sync.NewCond(&c.mu)
	c.in = bufio.NewReaderSize(source{c}, readBuffer)
	c.began = time.Now()
	c.sent, c.moved = c.began, c.began
	c.tasks.Add(1)
	go c.flush()
	return c
}

// Read serves paho's reader from the buffer.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if err != nil {
		err = c.end(classify("read", err), true)
	}
	return n, err
}

// source is the network below the read buffer.
type source struct{ c *conn }

func (s source) Read(p []byte) (int, error) {
	s.c.reading.Store(int64(time.Since(s.c.began)))
	n, err := s.c.link.Read(p)
	s.c.reading.Store(0)
	if n > 0 {
		s.c.received.Store(int64(time.Since(s.c.began)))
		pubacks := s.c.frames.scan(p[:n], &s.c.connack)
		s.c.mu.Lock()
		s.c.flight.acked(pubacks)
		s.c.mu.Unlock()
	}
	return n, err
}

// Write takes one packet. It fails only on a connection that has ended.
func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	if c.drain {
		return len(p), nil // nothing follows a DISCONNECT
	}
	start := len(c.buf)
	c.buf = append(c.buf, p...)
	switch p[0] >> 4 {
	case packetConnect:
		setKeepAlive(c.buf[start:], c.o.KeepAlive)
	case packetPublish:
		if p[0]&6 != 0 { // at QoS 0 there is no PUBACK
			c.flight.sent(len(p))
		}
		c.handed--
		c.room.Broadcast()
	}
	c.queued += len(p)
	c.sent = time.Now()
	if start == 0 || start < writeChunk && len(c.buf) >= writeChunk {
		c.work.Signal()
	}
	return len(p), nil
}

// admit waits until the link has room for another message, or has ended.
func (c *conn) admit() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.queued > writeBuffer && c.err == nil && !c.drain {
		c.room.Wait()
	}
	if c.drain && c.err == nil {
		return ErrClosed
	}
	c.handed++
	return c.err
}

// withdraw takes an admission back, of a message that paho did not take.
func (c *conn) withdraw() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handed--
	c.room.Broadcast()
}

func (c *conn) flush() {
	defer c.tasks.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		for len(c.buf) == 0 && c.err == nil && !c.drain {
			c.work.Wait()
		}
		// In a stream more is about to come, and a write(2) for every few messages costs a tenth of a relay's rate.
		if len(c.flight.sizes) >= stream && len(c.buf) < writeChunk && c.err == nil && !c.drain {
			limit := time.AfterFunc(lingerFor, func() { c.mu.Lock(); c.work.Signal(); c.mu.Unlock() })
			c.work.Wait()
			limit.Stop()
		}
		if c.err != nil {
			return
		}
		if len(c.buf) == 0 { // drained
			c.mu.Unlock()
			c.finish() // the peer closes now, and paho's reader sees it; shutdown bounds the wait
			c.mu.Lock()
			return
		}
		b := c.buf
		c.buf = c.spare[:0]
		for rest := b; len(rest) > 0; {
			n := min(len(rest), writeChunk)
			c.mu.Unlock()
			_, err := c.link.Write(rest[:n])
			if err != nil {
				err = c.end(classify("write", err), true)
			}
			c.mu.Lock()
			if err != nil {
				return
			}
			rest = rest[n:]
			c.queued -= n
			c.moved = time.Now()
			if c.queued <= writeBuffer {
				c.room.Broadcast()
			}
		}
		if c.spare = b; cap(b) > spareBuffer {
			c.spare = nil
		}
	}
}

// shutdown sends a DISCONNECT after all that was written, says that nothing follows, and lets the broker hang up. (To
// close first would reset the connection when something unread has come, and the broker would lose the last packets.)
// ctx bounds it.
func (c *conn) shutdown(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { c.end(ErrClosed, false) })()
	c.mu.Lock()
	for c.handed > 0 && c.err == nil {
		c.room.Wait()
	}
	if c.err == nil {
		c.buf = append(c.buf, packetDisconnect<<4, 0)
		c.queued += 2
		c.drain = true
	}
	c.work.Signal()
	c.room.Broadcast()
	c.mu.Unlock()
	<-c.done
	c.tasks.Wait()
}

// abort cuts without sending what is still queued, in the kernel neither.
func (c *conn) abort() {
	_ = c.tcp.SetLinger(0)
	c.end(ErrClosed, false)
	c.tasks.Wait()
}

// Close is for paho, which calls it when it gives the connection up; its reason comes to session.
func (c *conn) Close() error {
	c.end(ErrClosed, false)
	return nil
}

func (c *conn) SetWriteDeadline(time.Time) error { return nil }

// end ends the connection once, for the first reason given, which it returns. The socket is closed after the reason is
// set, so that paho's reader wakes up to the reason and not to the text of a closed socket.
func (c *conn) end(reason error, report bool) error {
	c.mu.Lock()
	first := c.err == nil
	if first {
		c.err = reason
		close(c.done)
	}
	reason = c.err
	c.work.Broadcast()
	c.room.Broadcast()
	c.mu.Unlock()
	if first {
		_ = c.tcp.Close()
		if report {
			c.failed(reason)
		}
	}
	return reason
}
