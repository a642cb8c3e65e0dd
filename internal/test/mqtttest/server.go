// Package mqtttest simulates the faults that an MQTT client must survive. It provides a [Proxy] that disrupts connections to
// any broker, a scripted [Fake] broker, a [Silent] broker, a [Cloud] proxy that enforces the limits of cloud brokers, and a
// [TLS] proxy with a [CA] that issues certificates.
//
// Each server belongs to a test and stops, with all its goroutines, when the test ends. A Proxy or Fake may be reconfigured
// while connections are open.
package mqtttest

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/testkit"
)

// server accepts connections on 127.0.0.1, and waits for all its goroutines when the test ends.
type server struct {
	t     testing.TB
	serve func(*peer)

	mu     sync.Mutex
	change *sync.Cond
	addr   string
	l      net.Listener // nil while connections are refused
	peers  map[*peer]struct{}
	ended  bool
	tasks  sync.WaitGroup
}

// peer is one accepted connection. Its goroutines end when done closes.
type peer struct {
	net.Conn
	done chan struct{}
	once sync.Once
}

func (p *peer) end() {
	p.once.Do(func() {
		close(p.done)
		p.Conn.Close()
	})
}

// start listens on a free port of 127.0.0.1.
func (s *server) start(t testing.TB, serve func(*peer)) {
	s.addr = Port(t)
	s.init(t, serve)
	if err := s.listen(); err != nil {
		t.Fatalf("mqtttest: %v", err)
	}
}

// init prepares a server that does not listen yet, and stops it when the test ends.
func (s *server) init(t testing.TB, serve func(*peer)) {
	s.t, s.serve, s.peers = t, serve, map[*peer]struct{}{}
	s.change = sync.NewCond(&s.mu)
	t.Cleanup(func() {
		s.set(func() { s.ended = true })
		s.Refuse(true)
		s.Cut()
		s.tasks.Wait()
	})
}

// set calls change with mu held, and wakes all waiters.
func (s *server) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.change.Broadcast()
}

func (s *server) listen() error {
	l, err := (&net.ListenConfig{Control: limitSocketBuffers}).Listen(context.Background(), "tcp", s.addr)
	if err != nil {
		return err
	}
	s.l, s.addr = l, l.Addr().String()
	s.tasks.Go(func() { s.accept(l) })
	return nil
}

// limitSocketBuffers sets a small receive buffer and a typical segment size instead of loopback's 64 KiB. Otherwise a
// client would notice Stall late, and Throttle would deliver in bursts.
func limitSocketBuffers(_, _ string, c syscall.RawConn) error {
	var size, segment error
	err := c.Control(func(fd uintptr) {
		size = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10)
		segment = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
	})
	return errors.Join(err, size, segment)
}

func (s *server) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		if s.l != l { // Refuse was called during Accept
			s.mu.Unlock()
			c.Close()
			return
		}
		s.addPeer(c)
		s.mu.Unlock()
	}
}

// addPeer serves c on a new goroutine. The caller holds mu.
func (s *server) addPeer(c net.Conn) {
	p := &peer{Conn: c, done: make(chan struct{})}
	s.peers[p] = struct{}{}
	s.tasks.Go(func() {
		s.serve(p)
		p.end()
		s.set(func() { delete(s.peers, p) })
	})
}

// Addr returns the server's host:port.
func (s *server) Addr() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addr
}

// URL returns the server's address as a tcp:// URL for clients.
func (s *server) URL() string { return "tcp://" + s.Addr() }

// Refuse closes the port, so that new connections are refused, or reopens it. Existing connections stay open.
func (s *server) Refuse(refuse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case refuse && s.l != nil:
		s.l.Close()
		s.l = nil
	case !refuse && s.l == nil && !s.ended:
		if err := s.listen(); err != nil {
			s.t.Errorf("mqtttest: reopen %s: %v", s.addr, err)
		}
	}
}

// Cut closes all connections immediately.
func (s *server) Cut() {
	s.set(func() {
		for p := range s.peers {
			p.end()
		}
	})
}

// await waits until ok, which is called with mu held, returns true. It fails the test after testkit.Timeout.
func (s *server) await(what string, ok func() bool) {
	s.t.Helper()
	timedOut := false
	timer := time.AfterFunc(testkit.Timeout, func() { s.set(func() { timedOut = true }) })
	defer timer.Stop()
	s.mu.Lock()
	for !ok() && !timedOut {
		s.change.Wait()
	}
	failed := !ok()
	s.mu.Unlock()
	if failed {
		s.t.Fatalf("timed out after %s waiting for: %s", testkit.Timeout, what)
	}
}

// Silent starts a broker that accepts connections but never responds, and returns its host:port.
func Silent(t testing.TB) string {
	var s server
	s.start(t, func(p *peer) { _, _ = io.Copy(io.Discard, p) })
	return s.Addr()
}
