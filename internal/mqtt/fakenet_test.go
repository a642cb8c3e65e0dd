package mqtt

import (
	"bytes"
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/retry"
	"postrider/internal/test/mqtttest"
)

const (
	fakeSendBuffer = 1 << 20
	fakeTick       = 5 * time.Millisecond // how often a fakeSocket transmits
)

// FakeNetwork connects clients to a fake broker in memory, for tests of timeouts inside a synctest bubble.
type FakeNetwork struct {
	Broker      *mqtttest.Fake
	Stalled     atomic.Bool             // nothing is transmitted
	Rate        int                     // bytes per second in each direction; 0: unlimited
	Latency     time.Duration           // added in each direction
	Wrap        func(net.Conn) net.Conn // adds a layer, such as TLS, to the broker's end; may be nil
	NoSendQueue bool                    // sockets cannot report their send queue, as on systems other than Linux
	Pings       atomic.Int64            // writes that ended with a PINGREQ
	QueueReads  atomic.Int64            // reads of a send queue; the pinger makes one each time it wakes
}

func NewFakeNetwork(t *testing.T) *FakeNetwork {
	return &FakeNetwork{Broker: mqtttest.NewMemoryFake(t)}
}

// Options returns o changed to connect through n.
func (n *FakeNetwork) Options(o Options) Options {
	o.Broker = cmp.Or(o.Broker, "127.0.0.1")
	o.hooks = &testHooks{dial: func() socket {
		client, server := net.Pipe()
		server = n.newSocket(server)
		if n.Wrap != nil {
			server = n.Wrap(server)
		}
		n.Broker.Serve(server)
		return n.newSocket(client)
	}}
	return o
}

// fakeSocket is one end of a net.Pipe with a send buffer like the kernel's.
type fakeSocket struct {
	net.Conn
	network  *FakeNetwork
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	deadline time.Time // for writes; used by the one writer only

	mu      sync.Mutex
	queue   []byte
	full    bool
	delayed []delayedWrite // the end of queue, which Latency holds back
}

type delayedWrite struct {
	size  int
	until time.Time
}

func (n *FakeNetwork) newSocket(c net.Conn) *fakeSocket {
	s := &fakeSocket{Conn: c, network: n}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.transmit()
	return s
}

// transmit delivers bytes at least one tick after they were written. Without that latency a reply could arrive at the
// same fake instant as its ping, and would not count as later.
func (s *fakeSocket) transmit() {
	for {
		s.mu.Lock()
		next := s.queue
		s.delayed = slices.DeleteFunc(s.delayed, func(w delayedWrite) bool { return !time.Now().Before(w.until) })
		for _, w := range s.delayed {
			next = next[:len(next)-w.size]
		}
		s.mu.Unlock()
		if !retry.Sleep(s.ctx, fakeTick) {
			return
		}
		if len(next) == 0 || s.network.Stalled.Load() {
			continue
		}
		if rate := s.network.Rate; rate > 0 {
			next = next[:min(len(next), rate/int(time.Second/fakeTick))]
		}
		if _, err := s.Conn.Write(next); err != nil {
			return
		}
		s.mu.Lock()
		s.queue = s.queue[len(next):]
		s.mu.Unlock()
	}
}

// Write blocks when the buffer is full and, as on Linux, continues only when a third of it is free.
func (s *fakeSocket) Write(p []byte) (int, error) {
	for !s.enqueue(p) {
		if !s.deadline.IsZero() && !time.Now().Before(s.deadline) {
			return 0, os.ErrDeadlineExceeded
		}
		if !retry.Sleep(s.ctx, fakeTick) {
			return 0, net.ErrClosed
		}
	}
	if bytes.HasSuffix(p, []byte{packetPingreq << 4, 0}) {
		s.network.Pings.Add(1)
	}
	return len(p), nil
}

func (s *fakeSocket) enqueue(p []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.full && len(s.queue) > fakeSendBuffer*2/3 {
		return false
	}
	s.queue = append(s.queue, p...)
	s.delayed = append(s.delayed, delayedWrite{len(p), time.Now().Add(s.network.Latency)})
	s.full = len(s.queue) >= fakeSendBuffer
	return true
}

func (s *fakeSocket) sendQueue() int {
	s.network.QueueReads.Add(1)
	if s.network.NoSendQueue {
		return -1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

func (s *fakeSocket) Close() error                       { s.cancel(); return s.Conn.Close() }
func (s *fakeSocket) SetWriteDeadline(t time.Time) error { s.deadline = t; return nil }
func (s *fakeSocket) CloseWrite() error                  { return nil }
func (s *fakeSocket) SetLinger(int) error                { return nil }
