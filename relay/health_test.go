package relay_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// A broker that receives records but acknowledges none is reported as trouble, even while a session is connected. The first
// PUBACK clears it.
func TestHealthOfASilentBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWithBacklog(t)
		var repaired atomic.Bool
		r := newFakeRelay(n, func(context.Context) (relay.Conn, error) {
			if repaired.Load() {
				return newFakeConn(ack), nil
			}
			return newFakeConn(withhold), nil
		}, relay.Options{AckTimeout: 50 * time.Millisecond, Grace: time.Millisecond})
		if _, err := r.Health(); err == nil {
			t.Error("Health returned no error before Run")
		}
		n.runRelay(r)
		testkit.Eventually(t, "Health reports that the new session has received no PUBACK", func() bool {
			trouble, err := r.Health()
			return err == nil && strings.HasSuffix(trouble, "no PUBACK received yet")
		})
		repaired.Store(true)
		n.awaitShipped()
		if trouble, err := r.Health(); trouble != "" || err != nil {
			t.Errorf("after shipping everything: Health = %q, %v; want healthy", trouble, err)
		}
	})
}

// An idle session and a session that waits a long time for a PUBACK are not stalled. A publisher that hangs is stalled.
func TestHealthOfAQuietSession(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer  func(int, string, []byte) error
		window  int
		hangs   bool // Publish blocks
		healthy bool
	}{
		"idle":                         {ack, 0, false, true},
		"waits for a PUBACK":           {withhold, 0, false, true},
		"waits for a free window slot": {withhold, 2, false, true},
		"hangs in Publish":             {ack, 0, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNodeWithBacklog(t)
				conn := blockingConn{newFakeConn(c.answer), make(chan struct{})}
				if !c.hangs {
					close(conn.until)
				}
				r := newFakeRelay(n, dialTo(conn), relay.Options{Window: c.window, Poll: 10 * time.Second, AckTimeout: time.Hour, Grace: time.Millisecond})
				stop := n.runRelay(r)
				<-time.After(3 * time.Minute)
				trouble, err := r.Health()
				if c.healthy && (trouble != "" || err != nil) {
					t.Errorf("%q, %v", trouble, err)
				}
				if !c.healthy && (err == nil || !strings.HasPrefix(err.Error(), "the relay has been stalled for ")) {
					t.Errorf("%q, %v", trouble, err)
				}
				if c.hangs {
					close(conn.until)
				}
				stop()
			})
		})
	}
}

type blockingConn struct {
	*fakeConn
	until chan struct{}
}

func (h blockingConn) Publish(topic string, retain bool, payload []byte) mqtt.Delivery {
	<-h.until
	return h.fakeConn.Publish(topic, retain, payload)
}
