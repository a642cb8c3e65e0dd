package devbroker

import (
	"net"
	"sync"
	"time"
)

// writeTimeout disconnects a client that reads nothing for this long. Only tests change it.
var writeTimeout = 30 * time.Second

const (
	// closeTimeout is the time to flush queued data after mochi closes a connection.
	closeTimeout = time.Second
	writeChunk   = 64 << 10
	// Beyond maxQueue bytes, Write blocks mochi, and with it every publisher to this client.
	maxQueue = 256 << 20
)

// conn is one client's connection. Its Write queues data instead of waiting for the network. mochi writes while holding a
// lock that every publisher to this client also needs, so one slow reader would otherwise block all those publishers.
type conn struct {
	net.Conn
	flushed chan struct{} // closed when flush has returned
	ended   chan struct{} // closed when mochi is done with the connection

	mu         sync.Mutex
	change     *sync.Cond
	queue      []byte
	closing    bool        // close when the queue is empty
	closeTimer *time.Timer // closes the connection if the queue does not drain in time
	err        error

	// State of the sessions hooks, used only on the connection's own goroutine.
	unlock      func() // releases the lock that a hook holds
	subscribeID uint16 // packet ID of the SUBSCRIBE being processed
}

func newConn(c net.Conn) *conn {
	n := &conn{Conn: c, flushed: make(chan struct{}), ended: make(chan struct{})}
	n.change = sync.NewCond(&n.mu)
	return n
}

func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > maxQueue && c.err == nil && !c.closing {
		c.change.Wait()
	}
	switch {
	case c.err != nil:
		return 0, c.err
	case c.closing:
		return 0, net.ErrClosed
	}
	c.queue = append(c.queue, p...)
	c.change.Broadcast()
	return len(p), nil
}

// flush writes until the connection ends.
func (c *conn) flush() {
	defer close(c.flushed)
	defer c.Conn.Close()

	var spare []byte
	c.mu.Lock()
	defer c.mu.Unlock()

	for {
		for len(c.queue) == 0 && !c.closing && c.err == nil {
			c.change.Wait()
		}
		if len(c.queue) == 0 || c.err != nil {
			if c.closeTimer != nil {
				c.closeTimer.Stop()
			}
			c.queue = nil // free the buffer, because mochi's stored session still refers to this conn
			return
		}

		writing := c.queue
		c.queue = spare[:0]
		c.change.Broadcast()

		c.mu.Unlock()
		err := write(c.Conn, writing)
		if spare = writing; cap(spare) > 1<<20 {
			spare = nil
		}
		c.mu.Lock()

		if err != nil {
			c.err = err
			c.change.Broadcast()
			return
		}
	}
}

func write(c net.Conn, p []byte) error {
	for len(p) > 0 {
		if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return err
		}
		n, err := c.Write(p[:min(len(p), writeChunk)])
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// Close ends reads immediately, and closes the connection when the queue is flushed or closeTimeout has elapsed.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closing {
		c.closing = true
		c.change.Broadcast()
		_ = c.Conn.SetReadDeadline(time.Unix(1, 0))
		c.closeTimer = time.AfterFunc(closeTimeout, func() { c.Conn.Close() })
	}
	return nil
}

// abort closes the connection at once, without flushing.
func (c *conn) abort() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = net.ErrClosed
	}
	c.closing = true
	c.change.Broadcast()
	c.Conn.Close()
}

// SetDeadline sets only the read deadline, because mochi's deadline (1.5 keepalive intervals after the last packet) is meant
// for reads. It fails after Close, so that reads stay ended.
func (c *conn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return net.ErrClosed
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) setUnlock(unlock func()) { c.unlock = unlock }

func (c *conn) release() {
	if c.unlock != nil {
		c.unlock()
		c.unlock = nil
	}
}
