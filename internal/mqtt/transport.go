package mqtt

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"time"
)

// link is an open network connection before MQTT: TCP, and TLS or a websocket over it.
type link struct {
	net.Conn // what MQTT is spoken through
	tcp      *stallConn
	finish   func() // says orderly that nothing more will be written
}

// open dials and shakes hands. ctx ends every part of it.
func open(ctx context.Context, u *url.URL, o Options) (*link, error) {
	if u.Scheme == "ws" || u.Scheme == "wss" {
		return openWebsocket(ctx, u, o)
	}
	tcp, err := dialTCP(ctx, u.Host, o)
	if err != nil {
		return nil, err
	}
	if u.Scheme == "tcp" {
		return &link{Conn: tcp, tcp: tcp, finish: func() { _ = tcp.CloseWrite() }}, nil
	}
	c := tls.Client(tcp, o.tls)
	if err := c.HandshakeContext(ctx); err != nil {
		tcp.Close()
		return nil, handshakeError(err)
	}
	return &link{Conn: c, tcp: tcp, finish: func() { _, _ = c.CloseWrite(), tcp.CloseWrite() }}, nil
}

func dialTCP(ctx context.Context, addr string, o Options) (*stallConn, error) {
	if o.hooks != nil && o.hooks.dial != nil {
		return &stallConn{socket: o.hooks.dial(), limit: o.WriteTimeout}, nil
	}
	c, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &stallConn{socket: tcpSocket{c.(*net.TCPConn)}, limit: o.WriteTimeout}, nil
}

// socket is a TCP connection, or an in-memory one in tests.
type socket interface {
	net.Conn
	CloseWrite() error
	SetLinger(seconds int) error
	// sendQueue returns how many written bytes the peer has not acknowledged at the TCP level, or -1 if unknown. A falling
	// value is progress that neither a write nor a read shows.
	sendQueue() int
}

type tcpSocket struct{ *net.TCPConn }

// stallConn gives every write a deadline that moves along with its progress: it fails when for limit not one byte was
// taken and not one was confirmed. So a slow link never fails, however large the write, and a stalled one does within
// limit. It sits below TLS and the websocket, whose state does not survive a write that timed out half way.
type stallConn struct {
	socket
	limit time.Duration
}

func (c *stallConn) Write(p []byte) (int, error) {
	moved, queue, done := time.Now(), -1, 0
	for {
		// In slices: a deadline ends a write without saying what the kernel has sent meanwhile.
		if err := c.socket.SetWriteDeadline(time.Now().Add(c.limit / 4)); err != nil {
			return done, err
		}
		n, err := c.socket.Write(p[done:])
		done += n
		if err == nil || !errors.Is(err, os.ErrDeadlineExceeded) {
			return done, err
		}
		q := c.sendQueue()
		if n > 0 || q >= 0 && queue >= 0 && q < queue {
			moved = time.Now()
		}
		queue = q
		if time.Since(moved) >= c.limit {
			return done, fmt.Errorf("%w: a write made no progress for %s", ErrTimeout, c.limit)
		}
	}
}

// Write owns the write deadline: TLS, the websocket and paho all set one of their own, or take it away.
func (c *stallConn) SetWriteDeadline(time.Time) error { return nil }
func (c *stallConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
