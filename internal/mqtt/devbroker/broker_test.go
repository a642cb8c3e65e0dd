package devbroker_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/retry"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
)

// withTestTimeouts makes the client's timeouts generous. The broker is silent while it sorts a session's queue, which can
// take many seconds on a busy machine.
func withTestTimeouts(o mqtt.Options) mqtt.Options {
	o.ConnectTimeout, o.KeepAlive, o.PingTimeout, o.WriteTimeout = testkit.Timeout, testkit.Timeout, testkit.Timeout, testkit.Timeout
	return o
}

func start(t testing.TB) *devbroker.Broker {
	t.Helper()
	b, err := devbroker.Start(mqtttest.Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func dial(t testing.TB, o mqtt.Options) *mqtt.Client {
	t.Helper()
	c, err := mqtt.Dial(context.Background(), withTestTimeouts(o))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func subscribe(t testing.TB, broker, id string) *mqtt.Subscriber {
	t.Helper()
	o := withTestTimeouts(mqtt.Options{Broker: broker, ClientID: id})
	s, err := mqtt.Subscribe(context.Background(), o, mqtt.Subscription{Filters: []string{"t/#"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// publish sends the numbers in [from, to) and waits for all PUBACKs.
func publish(t testing.TB, c *mqtt.Client, from, to int) {
	t.Helper()
	if err := publishTo("t/1", c, from, to); err != nil {
		t.Fatal(err)
	}
}

func publishTo(topic string, c *mqtt.Client, from, to int) error {
	var window []mqtt.Delivery
	for n := from; n < to; n++ {
		window = append(window, c.Publish(topic, false, []byte(strconv.Itoa(n))))
		if len(window) == 1024 || n == to-1 {
			for _, d := range window {
				<-d.Done()
				if err := d.Error(); err != nil {
					return err
				}
			}
			window = window[:0]
		}
	}
	return nil
}

func receive(t testing.TB, s *mqtt.Subscriber) mqtt.Message {
	t.Helper()
	select {
	case m := <-s.C():
		return m
	case <-s.Lost():
		t.Fatalf("connection lost: %v", s.Err())
	case <-time.After(testkit.Timeout):
		t.Fatal("no message")
	}
	return mqtt.Message{}
}

// expect receives the numbers in [from, to) and checks their order.
func expect(t testing.TB, s *mqtt.Subscriber, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		m := receive(t, s)
		if string(m.Payload) != strconv.Itoa(n) {
			t.Fatalf("got %s, want %d", m.Payload, n)
		}
		m.Ack()
	}
}

// drainAndClose receives the remaining messages without acknowledging them, and closes s once the broker has read the
// earlier PUBACKs. Close alone waits only briefly for that.
func drainAndClose(t testing.TB, s *mqtt.Subscriber, rest int) {
	t.Helper()
	for range rest {
		receive(t, s)
	}
	if err := s.Unsubscribe(t.Context(), "none"); err != nil {
		t.Fatal(err)
	}
	s.Close()
}

// With its defaults, mochi loses 21,808 of 30,000 messages and sends the rest in random order.
func TestOfflineSessionGetsEverythingInOrder(t *testing.T) {
	t.Parallel()
	b := start(t)
	subscribe(t, b.URL(), "s").Close()
	c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"})
	publish(t, c, 0, 10_000)
	s := subscribe(t, b.URL(), "s")
	expect(t, s, 0, 5_000)
	drainAndClose(t, s, 5_000)
	publish(t, c, 10_000, 11_000)
	expect(t, subscribe(t, b.URL(), "s"), 5_000, 11_000)
	if n := b.Dropped(); n != 0 {
		t.Fatalf("%d dropped", n)
	}
}

// The SUBSCRIBE has the same packet ID as a queued message, so unmodified mochi would refuse it.
func TestASessionWithWaitingMessagesMaySubscribe(t *testing.T) {
	t.Parallel()
	b := start(t)
	subscribe(t, b.URL(), "s").Close()
	publish(t, dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"}), 0, 10)
	expect(t, subscribe(t, b.URL(), "s"), 0, 10)
}

func TestReaderThatLagsLosesNothing(t *testing.T) {
	t.Parallel()
	b := start(t)
	s := subscribe(t, b.URL(), "s")
	total := testsize.Full(10_000, 40_000)
	publish(t, dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"}), 0, total)
	expect(t, s, 0, total)
}

func TestNothingIsLostWhileASubscriberReconnects(t *testing.T) {
	t.Parallel()
	b := start(t)
	s := subscribe(t, b.URL(), "s")
	c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"})
	const total = 5_000
	sent := make(chan error, 1)
	go func() { sent <- publishTo("t/1", c, 0, total) }()
	seen := make([]bool, total)
	take := func(m mqtt.Message) {
		n, _ := strconv.Atoi(string(m.Payload))
		seen[n] = true
		m.Ack()
	}
	for running := true; running; {
		for n := 0; n < 500 && running; n++ {
			select {
			case m := <-s.C():
				take(m)
			case err := <-sent:
				if err != nil {
					t.Fatal(err)
				}
				running = false
			}
		}
		if s.Kill(); running { // alternate between reconnecting after a disconnect and taking over a live connection
			subscribe(t, b.URL(), "s")
			s = subscribe(t, b.URL(), "s")
		}
	}
	s = subscribe(t, b.URL(), "s")
	last := -1
	testkit.Eventually(t, "every message was received", func() bool {
		for {
			select {
			case m := <-s.C():
				take(m)
				continue
			default:
			}
			for n := last + 1; n < total; n++ {
				if !seen[n] {
					return false
				}
				last = n
			}
			return true
		}
	})
}

func TestTheOldWillComesBeforeTheNewConnection(t *testing.T) {
	t.Parallel()
	b := start(t)
	s := subscribe(t, b.URL(), "s")
	o := mqtt.Options{Broker: b.URL(), ClientID: "node", Will: &mqtt.Will{Topic: "t/state", Payload: []byte("offline"), Retain: true}}
	for n := range 30 {
		c := dial(t, o)
		d := c.Publish("t/state", true, fmt.Appendf(nil, "online %d", n))
		<-d.Done()
	}
	for n := range 30 {
		for _, want := range []string{"offline", fmt.Sprint("online ", n)} {
			if n == 0 && want == "offline" {
				continue
			}
			if m := receive(t, s); string(m.Payload) != want {
				t.Fatalf("got %q, want %q", m.Payload, want)
			}
		}
	}
}

func TestDownKeepsSessionsAndThePort(t *testing.T) {
	t.Parallel()
	b := start(t)
	addr := b.Addr()
	s := subscribe(t, b.URL(), "s")
	c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"})
	publish(t, c, 0, 10)
	expect(t, s, 0, 5)
	drainAndClose(t, s, 5)
	b.Down()
	testkit.Receive(t, "the connection is lost", c.Lost())
	if _, err := mqtt.Dial(t.Context(), withTestTimeouts(mqtt.Options{Broker: b.URL(), ClientID: "c"})); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Fatalf("dialing a broker that is down: %v", err)
	}
	if err := b.Up(); err != nil {
		t.Fatal(err)
	}
	if err := b.Up(); err != nil || b.Addr() != addr {
		t.Fatalf("second Up: %v; %s, was %s", err, b.Addr(), addr)
	}
	s = subscribe(t, b.URL(), "s")
	if !s.SessionPresent() {
		t.Fatal("the session is gone")
	}
	expect(t, s, 5, 10)
}

// mochi's own Close races and panics while clients dial.
func TestDownWhileClientsConnectAndDisconnect(t *testing.T) {
	t.Parallel()
	b := start(t)
	ctx, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for n := range 4 {
		clients.Go(func() {
			// Each pair shares a client ID. A call that races with a disconnect blocks for WriteTimeout; any failure is fine here.
			o := mqtt.Options{Broker: b.URL(), ClientID: strconv.Itoa(n / 2), ConnectTimeout: time.Second, WriteTimeout: 100 * time.Millisecond}
			for retry.Sleep(ctx, time.Millisecond) {
				if n < 2 {
					if c, err := mqtt.Dial(ctx, o); err == nil {
						for c.Err() == nil && ctx.Err() == nil {
							<-c.Publish("t/1", false, []byte("0")).Done()
						}
						c.Close()
					}
				} else if s, err := mqtt.Subscribe(ctx, o, mqtt.Subscription{Filters: []string{"t/#"}}); err == nil {
					for s.Err() == nil && ctx.Err() == nil {
						select {
						case m := <-s.C():
							m.Ack()
						case <-s.Lost():
						case <-ctx.Done():
						}
					}
					s.Kill()
				}
			}
		})
	}
	for range 25 {
		b.Down()
		if err := b.Up(); err != nil {
			t.Fatal(err)
		}
		func() { // check that the broker serves clients again
			c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "witness"})
			defer c.Close()
			publish(t, c, 0, 20)
		}()
	}
	b.Close() // while the clients are still dialing
	stop()
	clients.Wait()
	b.Close()
	if err := b.Up(); err == nil {
		t.Fatal("Up succeeded after Close")
	}
}

func TestStuckReaderDoesNotBlockPublishersOrClose(t *testing.T) {
	t.Parallel()
	b := start(t)
	p := mqtttest.NewProxy(t, b.Addr())
	subscribe(t, p.URL(), "s")
	p.Stall(true)
	c := dial(t, mqtt.Options{Broker: b.URL(), ClientID: "c"})
	done := make(chan error, 1)
	go func() {
		var err error
		payload := make([]byte, 64<<10)
		for n := 0; n < 200 && err == nil; n++ {
			d := c.Publish("t/1", false, payload)
			<-d.Done()
			err = d.Error()
		}
		done <- err
		b.Close()
		close(done)
	}()
	if err := testkit.Receive(t, "all messages are acknowledged", done); err != nil {
		t.Error(err)
	}
	testkit.Receive(t, "Close returns", done)
}

func TestAPortThatIsTakenIsAClearError(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, err = devbroker.Start(l.Addr().String(), nil)
	if !errors.Is(err, syscall.EADDRINUSE) || !strings.Contains(err.Error(), l.Addr().String()+" is in use by another program") {
		t.Fatalf("%v", err)
	}
	if _, err := devbroker.Start("nonsense", nil); err == nil {
		t.Fatal("no error for an address without a port")
	}
}

func TestListensOnLoopbackByDefault(t *testing.T) {
	t.Parallel()
	b, err := devbroker.Start(":0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if !strings.HasPrefix(b.Addr(), "127.0.0.1:") {
		t.Fatal(b.Addr())
	}
}
