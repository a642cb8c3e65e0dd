package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"sync/atomic"
	"time"
)

// transport is the open network connection that carries MQTT: TCP, optionally with TLS, a websocket, or both.
type transport struct {
	net.Conn   // the top layer, which carries the MQTT packets
	tcp        *stallConn
	closeWrite func() // tells the peer that nothing more will be written
}

// openTransport dials and performs the TLS and websocket handshakes. ctx cancels all of them.
func openTransport(ctx context.Context, u *url.URL, o Options) (*transport, error) {
	if u.Scheme == "ws" || u.Scheme == "wss" {
		return openWebsocket(ctx, u, o)
	}
	tcp, err := dialTCP(ctx, u.Host, o)
	if err != nil {
		return nil, err
	}
	if u.Scheme == "tcp" {
		return &transport{Conn: tcp, tcp: tcp, closeWrite: func() { _ = tcp.CloseWrite() }}, nil
	}
	c := tls.Client(tcp, o.tls)
	if err := c.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, handshakeError(err)
	}
	return &transport{Conn: c, tcp: tcp, closeWrite: func() { _, _ = c.CloseWrite(), tcp.CloseWrite() }}, nil
}

func dialTCP(ctx context.Context, addr string, o Options) (*stallConn, error) {
	if o.hooks != nil && o.hooks.dial != nil {
		return &stallConn{socket: o.hooks.dial(), timeout: o.WriteTimeout, handshake: o.handshake}, nil
	}
	// The dialer divides its timeout among the host's addresses.
	c, err := (&net.Dialer{KeepAlive: -1, Timeout: o.ConnectTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	o.handshake.progress()
	return &stallConn{socket: tcpSocket{c.(*net.TCPConn)}, timeout: o.WriteTimeout, handshake: o.handshake}, nil
}

// socket is a TCP connection, or an in-memory one in tests.
type socket interface {
	net.Conn
	CloseWrite() error
	SetLinger(seconds int) error
	// sendQueue returns how many written bytes the peer has not acknowledged at the TCP level, or -1 if unknown. A falling
	// value shows progress that reads and writes do not.
	sendQueue() int
}

type tcpSocket struct{ *net.TCPConn }

// stallConn fails a write only if no byte was accepted or acknowledged for timeout. So a slow link never fails, however
// large the write, and a stalled link does. It sits below TLS and the websocket, whose state does not survive a partial
// write that timed out.
type stallConn struct {
	socket
	timeout    time.Duration
	minTimeout atomic.Int64 // a lower limit for timeout, in nanoseconds; set once the round trip is known
	handshake  *handshake
}

func (c *stallConn) Read(p []byte) (int, error) {
	n, err := c.socket.Read(p)
	if n > 0 {
		c.handshake.progress()
	}
	return n, err
}

func (c *stallConn) Write(p []byte) (int, error) {
	lastProgress, queue, done := time.Now(), -1, 0
	timeout := max(c.timeout, time.Duration(c.minTimeout.Load()))
	for {
		// Write with several short deadlines, because a blocked write does not report what the kernel sends meanwhile.
		if err := c.socket.SetWriteDeadline(time.Now().Add(c.timeout / 4)); err != nil {
			return done, err
		}
		n, err := c.socket.Write(p[done:])
		done += n
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return done, err
		}
		q := c.sendQueue()
		if n > 0 || q >= 0 && queue >= 0 && q < queue {
			lastProgress = time.Now()
		}
		queue = q
		if time.Since(lastProgress) >= timeout {
			return done, fmt.Errorf("%w: a write made no progress for %s", ErrTimeout, timeout.Round(time.Millisecond))
		}
	}
}

// SetWriteDeadline does nothing, because Write manages the deadline. TLS, the websocket and paho would all set or clear it.
func (c *stallConn) SetWriteDeadline(time.Time) error { return nil }
func (c *stallConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
