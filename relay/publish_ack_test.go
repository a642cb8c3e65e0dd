package relay_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func TestFailedDeliveryStaysPendingAndIsRecorded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		pending := n.stats().Pending
		var sessions atomic.Int64
		stop := n.runRelay(newFakeRelay(n, func(context.Context) (relay.Conn, error) {
			sessions.Add(1)
			return newFakeConn(func(int, string, []byte) error { return fmt.Errorf("publish: %w", mqtt.ErrPeerClosed) }), nil
		}, relay.Options{}))
		testkit.Eventually(t, "several sessions failed", func() bool { return n.count("SELECT max(deliveries) FROM branch") >= 3 })
		testkit.Eventually(t, "the lease records the failure and the next retry", func() bool { // until the next session takes the lease
			return n.count("SELECT count(*) FROM relay_lease WHERE last_error LIKE '%closed the connection%' AND next_us > since_us") == 1
		})
		stop()
		if s := n.stats(); s.Pending != pending || s.Shipped != 0 {
			t.Errorf("got %+v after %d failed sessions, want %d pending and none shipped", s, sessions.Load(), pending)
		}
		if c := n.count("SELECT count(*) FROM branch WHERE attempts = 0 AND attempt_us > 0 AND last_error LIKE '%closed the connection%'"); c == 0 {
			t.Error("the failure was not recorded on its branch")
		}
		if c := n.count("SELECT count(*) FROM branch WHERE attempts <> 0"); c != 0 {
			t.Error("the outage was counted as a failed delivery")
		}
		n.runRelay(newFakeRelay(n, dialTo(newFakeConn(ack)), relay.Options{}))
		n.awaitShipped()
		if c := n.count("SELECT count(*) FROM branch WHERE deliveries > 0 OR last_error IS NOT NULL"); c != 0 {
			t.Error("successful shipping did not clear the recorded failures")
		}
	})
}

func TestFailedAcknowledgementRedelivers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		var broken atomic.Int64
		broken.Store(3)
		faulty := n.reopen(func(query string) error {
			if strings.HasPrefix(query, "UPDATE branch SET shipped") && broken.Add(-1) >= 0 {
				return errors.New("the disk is bad")
			}
			return nil
		})
		conn, reg := newFakeConn(ack), prometheus.NewRegistry()
		n.runRelay(newFakeRelay(faulty, dialTo(conn), relay.Options{BackoffMax: 50 * time.Millisecond, Metrics: reg}))
		n.awaitShipped()
		if broken.Load() >= 0 {
			t.Fatal("no acknowledgement failed")
		}
		if again := metricValue(t, reg, "postrider_relay_redelivered_total", ""); again == 0 || conn.published() <= int(n.stats().Shipped) {
			t.Errorf("%d records published for %d shipped, %v counted as redelivered", conn.published(), n.stats().Shipped, again)
		}
	})
}

// While the disk rejects acknowledgements, the relay keeps them and stays connected, so no record is sent twice.
func TestAcknowledgementsWaitForTheDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		pending := n.stats().Pending
		var full atomic.Bool
		var tries atomic.Int64
		full.Store(true)
		faulty := n.reopen(func(query string) error {
			if full.Load() && strings.HasPrefix(query, "UPDATE branch SET shipped") {
				tries.Add(1)
				return sqlite.ErrFull
			}
			return nil
		})
		conn, dials := newFakeConn(ack), atomic.Int64{}
		r := newFakeRelay(faulty, func(context.Context) (relay.Conn, error) { dials.Add(1); return conn, nil }, relay.Options{})
		n.runRelay(r)
		testkit.Eventually(t, "several attempts to commit the acknowledgements", func() bool { return tries.Load() >= 4 })
		if got := n.stats().Pending; got != pending {
			t.Errorf("got %d pending records, want %d", got, pending)
		}
		full.Store(false)
		n.awaitShipped()
		if sent := conn.published(); int64(sent) != pending || dials.Load() != 1 {
			t.Errorf("%d records took %d publishes over %d connections, want one publish each over one connection", pending, sent, dials.Load())
		}
	})
}

// Shutdown waits for the PUBACKs of records in flight and commits them.
func TestShutdownWaitsForRecordsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithSmallBacklog(t)
		conn := newFakeConn(withhold)
		ctx, cancel := context.WithCancel(n.ctx)
		done := make(chan error, 1)
		r := newFakeRelay(n, dialTo(conn), relay.Options{Grace: testkit.Timeout, AckTimeout: time.Hour})
		go func() { done <- r.Run(ctx) }()
		total := int(n.stats().Pending)
		testkit.Eventually(t, "all records are in flight", func() bool { return conn.published() == total })
		cancel()
		synctest.Wait()
		conn.release()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if s := n.stats(); s.Pending != 0 {
			t.Errorf("%d records are still pending despite their PUBACKs", s.Pending)
		}
	})
}

// The relay disconnects from a broker that stops responding, and the grace period bounds the shutdown.
func TestPubackTimeoutEndsTheSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		reg := prometheus.NewRegistry()
		stop := n.runRelay(newFakeRelay(n, func(context.Context) (relay.Conn, error) { return newFakeConn(withhold), nil },
			relay.Options{AckTimeout: 20 * time.Millisecond, Grace: 10 * time.Millisecond, Metrics: reg}))
		testkit.Eventually(t, "two sessions time out", func() bool { return metricValue(t, reg, "postrider_relay_restarts_total", "timeout") >= 2 })
		stop()
		if s := n.stats(); s.Shipped != 0 {
			t.Errorf("got %d shipped records, want 0", s.Shipped)
		}
	})
}

// The session ends as a timeout, although the relay closes the connection. The next PUBACK timeout and the restart metric
// depend on that reason.
func TestSilentBrokerIsReportedAsATimeout(t *testing.T) {
	t.Parallel()
	n := newNodeWithBacklog(t)
	fake := mqtttest.NewFake(t)
	fake.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	reg := prometheus.NewRegistry()
	stop := n.runRelay(newRelay(n.box, fake.URL(), nil, relay.Options{AckTimeout: 20 * time.Millisecond, Grace: 10 * time.Millisecond, Metrics: reg}))
	testkit.Eventually(t, "two sessions time out", func() bool { return metricValue(t, reg, "postrider_relay_restarts_total", "timeout") >= 2 })
	stop()
	for _, reason := range []string{"closed", "other"} {
		if n := metricValue(t, reg, "postrider_relay_restarts_total", reason); n != 0 {
			t.Errorf("%v sessions ended with reason %s, want 0", n, reason)
		}
	}
}

// halfOpenConn reports itself lost when lost is closed but keeps its socket open, as on a stalled link.
type halfOpenConn struct {
	relay.Conn
	sent chan mqtt.Delivery
	lost chan struct{}
}

func (halfOpenConn) Close() {}

func (halfOpenConn) Kill() {}

func (halfOpenConn) Err() error { return mqtt.ErrTimeout }

func (u halfOpenConn) Lost() <-chan struct{} { return u.lost }

func (u halfOpenConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	d := u.Conn.Publish(topic, retain, payload)
	u.sent <- d
	return d
}

// PUBACKs that arrive after their connection was abandoned acknowledge nothing, even if the next connection uses the same
// packet IDs for other records.
func TestLatePubacksConfirmNothing(t *testing.T) {
	t.Parallel()
	const window = 5
	n, fake := newNodeWithBacklog(t), mqtttest.NewFake(t)
	fake.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	sent, lost := make(chan mqtt.Delivery, window), make(chan struct{})
	var dials atomic.Int64
	n.startRelay(fake.URL(), func(c relay.Conn) relay.Conn {
		if dials.Add(1) > 1 {
			return c
		}
		t.Cleanup(c.Kill)
		return halfOpenConn{c, sent, lost}
	}, relay.Options{Window: window, AckTimeout: time.Hour, Grace: time.Millisecond})
	inFlight := func(conn, records int) (list []mqtttest.FakePublish) {
		fake.Await("records are in flight", func(all []mqtttest.FakePublish) bool {
			list = slices.DeleteFunc(slices.Clone(all), func(p mqtttest.FakePublish) bool { return p.Conn != conn })
			return len(list) >= records
		})
		return list
	}
	first := inFlight(1, window)
	another := []runKey{{"another", "run"}} // a newly backlogged branch ships first
	n.feed(another, 3, "go")
	n.awaitStatus(another, "idle")
	close(lost)
	second := inFlight(2, 1)
	if !slices.ContainsFunc(second, func(p mqtttest.FakePublish) bool {
		return slices.ContainsFunc(first, func(q mqtttest.FakePublish) bool { return q.ID == p.ID && q.Payload != p.Payload })
	}) {
		t.Fatal("test setup: the second connection reused no packet ID for a different record")
	}
	for _, p := range first {
		fake.Send(1, mqtttest.Puback<<4, 2, byte(p.ID>>8), byte(p.ID))
	}
	for range window {
		d := <-sent
		if <-d.Done(); d.Error() != nil {
			t.Fatal(d.Error())
		}
	}
	fake.Cut()
	inFlight(3, 1)
	if s := n.stats(); s.Shipped != 0 {
		t.Errorf("got %d shipped records, want 0: no PUBACK arrived on the current connection", s.Shipped)
	}
	fake.OnPublish(nil)
	fake.Cut()
	n.awaitShipped()
}
