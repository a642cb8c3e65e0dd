package mqtt

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// tcpPair returns a conn over loopback TCP, its peer, and the channel that receives its failure.
func tcpPair(t testing.TB) (*conn, net.Conn, <-chan error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, failed := openConn(t, WithTestTimeouts(Options{Broker: l.Addr().String()}))
	peer, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	return c, peer, failed
}

func openConn(t testing.TB, o Options) (*conn, <-chan error) {
	t.Helper()
	link, err := openTransport(t.Context(), &url.URL{Scheme: "tcp", Host: o.Broker}, o.withDefaults())
	if err != nil {
		t.Fatal(err)
	}
	failed := make(chan error, 1)
	c := newConn(link, o.withDefaults(), func(err error) { failed <- err })
	t.Cleanup(c.abort)
	return c, failed
}

// writeLarge writes n PUBLISH packets of 1 MiB each.
func writeLarge(t testing.TB, c *conn, n int) {
	t.Helper()
	packet := append([]byte{packetPublish << 4, 0x80, 0x80, 0x40}, make([]byte, 1<<20)...)
	for range n {
		if _, err := c.Write(packet); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWriteNeverBlocksAndAdmitDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := NewFakeNetwork(t)
		network.Stalled.Store(true)
		c, _ := openConn(t, network.Options(Options{WriteTimeout: time.Minute}))
		writeLarge(t, c, 3)
		admitted := make(chan error, 1)
		go func() { admitted <- c.admit() }()
		select {
		case <-admitted:
			t.Fatal("admitted although the write buffer is full")
		case <-time.After(time.Second):
		}
		network.Stalled.Store(false)
		if err := testkit.Receive(t, "admit returns", admitted); err != nil {
			t.Fatal(err)
		}
		network.Broker.Await("all packets arrive", func(all []mqtttest.FakePublish) bool { return len(all) == 3 })
		c.end(ErrTimeout, true)
		if err := c.admit(); !errors.Is(err, ErrTimeout) {
			t.Fatal(err)
		}
	})
}

func TestAdmitEndsWithTheConnection(t *testing.T) {
	t.Parallel()
	c, _, failed := tcpPair(t)
	c.tcp.timeout = 200 * time.Millisecond
	if err := c.tcp.socket.(tcpSocket).SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write(append([]byte{packetPublish << 4}, make([]byte, 8<<20)...)); err != nil {
		t.Fatal(err)
	}
	if err := c.admit(); !errors.Is(err, ErrTimeout) {
		t.Fatal(err)
	}
	if err := testkit.Receive(t, "the failure", failed); !errors.Is(err, ErrTimeout) {
		t.Fatal(err)
	}
}

// A peer that reads slowly is making progress, even if no write completes within the timeout.
func TestWriteThatMakesProgressDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		network := NewFakeNetwork(t)
		network.Rate = 80 << 10 // freeing a third of the send buffer takes four seconds
		c, failed := openConn(t, network.Options(Options{WriteTimeout: timeout}))
		writeLarge(t, c, 3)
		select {
		case err := <-failed:
			t.Fatal(err)
		case <-time.After(6 * timeout):
		}
		network.Stalled.Store(true)
		start := time.Now()
		if err := testkit.Receive(t, "the failure", failed); !errors.Is(err, ErrTimeout) || time.Since(start) > 2*timeout {
			t.Fatalf("after %s: %v", time.Since(start), err)
		}
	})
}

func TestConnKeepsItsFirstError(t *testing.T) {
	t.Parallel()
	c, peer, failed := tcpPair(t)
	peer.Close()
	_, err := c.Read(make([]byte, 1))
	if !errors.Is(err, ErrPeerClosed) {
		t.Fatalf("read: %v", err)
	}
	c.Close()
	c.end(ErrTimeout, true)
	if _, err := c.Write([]byte{packetPingreq << 4, 0}); !errors.Is(err, ErrPeerClosed) {
		t.Fatalf("write: %v", err)
	}
	if err := <-failed; !errors.Is(err, ErrPeerClosed) || len(failed) > 0 {
		t.Fatalf("reported: %v", err)
	}
}

func TestClassify(t *testing.T) {
	t.Parallel()
	wrap := func(err error) error { return &net.OpError{Op: "read", Net: "tcp", Err: err} }
	for err, want := range map[error]error{
		io.EOF:                              ErrPeerClosed,
		io.ErrUnexpectedEOF:                 ErrPeerClosed,
		wrap(syscall.ECONNRESET):            ErrPeerClosed,
		wrap(syscall.EPIPE):                 ErrPeerClosed,
		&websocket.CloseError{Code: 1001}:   ErrPeerClosed,
		wrap(os.ErrDeadlineExceeded):        ErrTimeout,
		wrap(syscall.ETIMEDOUT):             ErrTimeout,
		wrap(net.ErrClosed):                 ErrClosed,
		fmt.Errorf("write: %w", ErrTimeout): ErrTimeout,
		wrap(syscall.ENETUNREACH):           syscall.ENETUNREACH,
	} {
		got := classify("read", err)
		if !errors.Is(got, want) || strings.Contains(got.Error(), "use of closed") {
			t.Errorf("%v: %v, want %v", err, got, want)
		}
		for _, other := range []error{ErrPeerClosed, ErrTimeout, ErrClosed} {
			if other != want && errors.Is(got, other) {
				t.Errorf("%v is also %v", err, other)
			}
		}
	}
}

// paho must not see the text of net.ErrClosed. It would assume that its own Disconnect caused the error, and consider itself
// connected forever.
func TestPahoSeesAnAbortAsConnectionLoss(t *testing.T) {
	t.Parallel()
	c, _, _ := tcpPair(t)
	time.AfterFunc(20*time.Millisecond, c.abort)
	_, err := c.Read(make([]byte, 1))
	if !errors.Is(err, ErrClosed) || strings.Contains(err.Error(), "use of closed") {
		t.Fatalf("read: %v", err)
	}
}
