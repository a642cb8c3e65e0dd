package relay_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/relay"
)

// counted is a log, and how often a text is in it.
func counted() (log *slog.Logger, count func(text string) int) {
	var mu sync.Mutex
	var lines bytes.Buffer
	return slog.New(slog.NewTextHandler(&lockedWriter{mu: &mu, w: &lines}, nil)), func(text string) int {
		mu.Lock()
		defer mu.Unlock()
		return strings.Count(lines.String(), text)
	}
}

func TestLostSessionsAreOneLine(t *testing.T) {
	brokers := []string{startBroker(t).Addr(), startBroker(t).Addr(), startBroker(t).Addr()}
	p, proxy := newPost(t), mqtttest.NewProxy(t, brokers[0])
	log, count := counted()
	p.run(brokers[0], p.receiver(proxy.URL(), inlets(t), (&door{}).receive, relay.ReceiverOptions{Logger: log}))
	for i, addr := range brokers {
		if i > 0 {
			proxy.SetTarget(addr)
			proxy.Cut()
		}
		testkit.Eventually(t, "inputs are subscribed", func() bool { return count("inputs are subscribed") > i })
	}
	if n := count("did not keep the session"); n != 1 {
		t.Errorf("%d lines", n)
	}
}

func TestFailuresThatCannotBeRecordedAreOneLine(t *testing.T) {
	n := newNode(t)
	err := n.store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "CREATE TRIGGER broken BEFORE UPDATE ON relay_lease WHEN new.last_error IS NOT NULL BEGIN SELECT raise(ABORT, 'broken'); END")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	log, count := counted()
	var dials atomic.Int64
	dial := func(context.Context) (relay.Conn, error) { dials.Add(1); return nil, mqtt.ErrUnreachable }
	n.start(relay.New(n.box, record.Topics{Root: root}, dial, relay.Options{Logger: log, BackoffMax: time.Millisecond}).Run)
	testkit.Eventually(t, "some tries", func() bool { return dials.Load() > 3 })
	if n := count("failure could not be recorded"); n != 1 {
		t.Errorf("%d lines", n)
	}
}

// Another client connects with the relay's id, again and again. Log and health name the likely reason.
func TestTakenClientIDIsNamed(t *testing.T) {
	b, n := startBroker(t), newNode(t)
	log, count := counted()
	dial := func(ctx context.Context) (relay.Conn, error) {
		return mqtt.Dial(ctx, mqtt.Options{Broker: b.URL(), ClientID: "same"})
	}
	r := relay.New(n.box, record.Topics{Root: root}, dial, relay.Options{Logger: log, BackoffMax: time.Millisecond})
	n.start(r.Run)
	const reason = "another client with this client id"
	sessions := 0
	testkit.Eventually(t, "the reason is named", func() bool {
		now := count("msg=connected")
		if trouble, _ := r.Health(); now > 5 && count(reason) > 0 && strings.Contains(trouble, reason) {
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
	if n := count(reason); n != 1 {
		t.Errorf("%d lines", n)
	}
}
