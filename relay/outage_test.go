package relay_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// A disk that takes no acknowledgements: they wait, with the connection, and no record is sent twice for it.
func TestAcknowledgementsWaitForTheDisk(t *testing.T) {
	n := filled(t)
	pending := n.stats().Pending
	var full atomic.Bool
	var tries atomic.Int64
	full.Store(true)
	store, err := sqlite.Open(t.Context(), n.store.Path(), sqlite.NodeSchema(nodeName, n.store.Path()), sqlite.Options{BeforeStatement: func(query string) error {
		if full.Load() && strings.HasPrefix(query, "UPDATE branch SET shipped") {
			tries.Add(1)
			return sqlite.ErrFull
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	conn, dials := newFakeConn(ack), atomic.Int64{}
	r := relay.New(outbox.New(store, nodeName), record.Topics{Root: root}, func(context.Context) (relay.Conn, error) { dials.Add(1); return conn, nil }, relay.Options{})
	n.start(r.Run)
	testkit.Eventually(t, "some tries", func() bool { return tries.Load() >= 4 })
	if got := n.stats().Pending; got != pending {
		t.Errorf("%d records are pending, not %d", got, pending)
	}
	full.Store(false)
	n.awaitShipped()
	if sent := conn.published(); int64(sent) != pending || dials.Load() != 1 {
		t.Errorf("%d records were sent %d times, over %d connections", pending, sent, dials.Load())
	}
}

// While inputs cannot be stored, what other nodes say is heard: else their receipts would be lost, and the commands sent again.
func TestOthersAreHeardWhileInputsWait(t *testing.T) {
	b, p := startBroker(t), newPost(t)
	var mu sync.Mutex
	var log bytes.Buffer
	d := &door{answer: func(int, []record.Inbound) error { return sqlite.ErrFull }}
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{Logger: slog.New(slog.NewTextHandler(&lockedWriter{mu: &mu, w: &log}, nil))})
	p.run(b.URL(), v)
	proxy.Await("the fleeting filters are subscribed too", func(c mqtttest.Counts) bool { return c.Subacks == 2 })
	send := sender(t, b.URL())
	send(nodeTopic, order(0))
	awaitTrouble(t, v, sqlite.ErrFull.Error())
	send(record.Topics{Root: root}.Receipts(nodeName), "no receipt")
	testkit.Eventually(t, "it is heard", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return strings.Contains(log.String(), "what a node says of this one's commands is not taken in")
	})
}
