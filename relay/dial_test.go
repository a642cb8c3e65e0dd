package relay_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// distantConn acknowledges each message after a round trip of five seconds.
type distantConn struct{ *fakeConn }

func (distantConn) RoundTrip() time.Duration { return 5 * time.Second }

func (c distantConn) Publish(string, bool, []byte) mqtt.Delivery {
	d := &fakeDelivery{done: make(chan struct{})}
	time.AfterFunc(c.RoundTrip(), func() { close(d.done) })
	return d
}

func TestPubackTimeoutAllowsForTheRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		var dials atomic.Int64
		birth := newBirth(n.box, "", n.identity()) // as in a real node, which dials through its Birth
		birth.AssumeNothingRetained()
		n.runRelay(newFakeRelay(n, func(context.Context) (relay.Conn, error) {
			dials.Add(1)
			return distantConn{newFakeConn(ack)}, nil
		}, relay.Options{Birth: birth, Grace: time.Minute}))
		n.awaitShipped()
		if n := dials.Load(); n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
	})
}

// fullConn blocks every Publish until the connection ends.
type fullConn struct {
	*fakeConn
	blocked atomic.Bool
}

func (c *fullConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	c.blocked.Store(true)
	<-c.Lost()
	return c.fakeConn.Publish(topic, retain, payload)
}

func TestShutdownDoesNotWaitForABlockedPublish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, conn := newNodeWithBacklog(t), &fullConn{fakeConn: newFakeConn(withhold)}
		stop := n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		testkit.Eventually(t, "Publish blocks", conn.blocked.Load)
		limit := time.AfterFunc(2*time.Second, func() { t.Error("the relay is still running"); conn.Kill() })
		defer limit.Stop()
		stop()
	})
}

// A graceful disconnect cancels the will. Without an offline state, folds would report the stopped node as online and silent.
func TestShutdownDuringTheBirthAnnouncesTheNodeAsOffline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, conn := newDatabase(t), newFakeConn(withhold)
		birth := newBirth(n.box, "", n.identity())
		birth.AssumeNothingRetained()
		stop := n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{Birth: birth}))
		testkit.Eventually(t, "the birth is published", func() bool { return conn.published() > 0 })
		stop()
		last := conn.sent[len(conn.sent)-1]
		if state, err := control.ParseBirth([]byte(last.payload)); err != nil || state.Online || !last.retain {
			t.Errorf("the last message is %s", last.payload)
		}
	})
}
