package relay_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func TestLostSessionLogsAreThrottled(t *testing.T) {
	t.Parallel()
	brokers := []string{mqtttest.StartBroker(t).Addr(), mqtttest.StartBroker(t).Addr(), mqtttest.StartBroker(t).Addr()}
	db, proxy := newDatabase(t), mqtttest.NewProxy(t, brokers[0])
	var log testkit.Log
	db.startReceiver(brokers[0], db.receiver(proxy.URL(), newIngress(t), (&fakeInbox{}).receive, relay.ReceiverOptions{Logger: log.Logger()}))
	for i, addr := range brokers {
		if i > 0 {
			proxy.SetTarget(addr)
			proxy.Cut()
		}
		testkit.Eventually(t, "subscribed to inputs", func() bool { return log.Count("subscribed to inputs") > i })
	}
	if n := log.Count("lost the node's persistent session"); n != 1 {
		t.Errorf("got %d log lines, want 1", n)
	}
}

func TestFailureRecordingErrorsAreThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newDatabase(t)
		n.write("CREATE TRIGGER broken BEFORE UPDATE ON relay_lease WHEN new.last_error IS NOT NULL BEGIN SELECT raise(ABORT, 'broken'); END")
		var log testkit.Log
		var dials atomic.Int64
		dial := func(context.Context) (relay.Conn, error) { dials.Add(1); return nil, mqtt.ErrUnreachable }
		n.runRelay(relay.New(n.box, record.Topics{Root: root}, dial, relay.Options{Logger: log.Logger(), BackoffMax: time.Millisecond}))
		testkit.Eventually(t, "several connection attempts", func() bool { return dials.Load() > 3 })
		if n := log.Count("failure could not be recorded"); n != 1 {
			t.Errorf("got %d log lines, want 1", n)
		}
	})
}

// Another client repeatedly connects with the relay's client ID. The log and Health report the likely cause.
func TestDuplicateClientIDIsReported(t *testing.T) {
	t.Parallel()
	b, n := mqtttest.StartBroker(t), newDatabase(t)
	var log testkit.Log
	dial := func(ctx context.Context) (relay.Conn, error) {
		return mqtt.Dial(ctx, relay.MQTTOptions(b.URL(), "same"))
	}
	r := relay.New(n.box, record.Topics{Root: root}, dial, relay.Options{Logger: log.Logger(), BackoffMax: time.Millisecond})
	n.runRelay(r)
	const reason = "another client uses the same client ID"
	sessions := 0
	testkit.Eventually(t, "the log and Health report the duplicate client ID", func() bool {
		now := log.Count("msg=connected")
		if trouble, _ := r.Health(); now > 5 && log.Count(reason) > 0 && strings.Contains(trouble, reason) {
			return true
		}
		if now > sessions {
			sessions = now
			if other, err := dial(t.Context()); err == nil {
				other.Kill()
			}
		}
		return false
	})
	if n := log.Count(reason); n != 1 {
		t.Errorf("got %d log lines, want 1", n)
	}
}
