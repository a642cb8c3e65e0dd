package relay_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/relay"
)

// A disk that takes no acknowledgements: they wait, with the connection, and no record is sent twice for it.
func TestAcknowledgementsWaitForTheDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := filled(t)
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
		r := lonely(faulty, func(context.Context) (relay.Conn, error) { dials.Add(1); return conn, nil }, relay.Options{})
		n.runRelay(r)
		testkit.Eventually(t, "some tries", func() bool { return tries.Load() >= 4 })
		if got := n.stats().Pending; got != pending {
			t.Errorf("%d records are pending, not %d", got, pending)
		}
		full.Store(false)
		n.awaitShipped()
		if sent := conn.published(); int64(sent) != pending || dials.Load() != 1 {
			t.Errorf("%d records were sent %d times, over %d connections", pending, sent, dials.Load())
		}
	})
}

// While inputs cannot be stored, what other nodes say is heard: else their receipts would be lost, and the commands sent again.
func TestOthersAreHeardWhileInputsWait(t *testing.T) {
	t.Parallel()
	b, p := startBroker(t), newDatabase(t)
	var log testkit.Log
	d := &door{answer: func(int, []record.Inbound) error { return sqlite.ErrFull }}
	proxy := mqtttest.NewProxy(t, b.Addr())
	v := p.receiver(proxy.URL(), inlets(t), d.receive, relay.ReceiverOptions{Logger: log.Logger()})
	p.startReceiver(b.URL(), v)
	awaitControlTopics(proxy)
	send := sender(t, b.URL())
	send(nodeTopic, order(0))
	awaitTrouble(t, v, sqlite.ErrFull.Error())
	send(record.Topics{Root: root}.Receipts(nodeName), "no receipt")
	testkit.Eventually(t, "it is heard", func() bool {
		return strings.Contains(log.String(), "what a node says of this one's commands is not taken in")
	})
}
