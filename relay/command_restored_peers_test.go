package relay_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// The sender keeps running, and still has the receiver's state from before the outage.
func TestSenderAsksAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	direct, dir := mqtttest.StartBroker(t).URL(), t.TempDir()
	edge := openPeer(t, "edge", filepath.Join(dir, "edge.db"), withoutRetained(t, direct), orders)
	hq := openPeer(t, "hq", filepath.Join(dir, "hq.db"), direct, billing)
	awaitHealthy(t, hq.relay.Load())
	saved := backup(t, hq.node)
	edge.order("billing", 3)
	edge.awaitReceipts()

	edge.proxy.Refuse(true)
	edge.proxy.Cut()
	hq.stopRelay()
	hq.shutdown()
	restore(t, saved, filepath.Join(dir, "hq.db"))
	hq = openPeer(t, "hq", filepath.Join(dir, "hq.db"), direct, billing)
	awaitHealthy(t, hq.relay.Load())
	edge.proxy.Refuse(false)
	edge.awaitCount(3, fmt.Sprint("SELECT count(*) FROM receipt WHERE epoch = ", hq.count("SELECT epoch FROM meta")))
	hq.awaitCount(3, "SELECT count(*) FROM inbox")
}

// A node of an earlier version ignores requests for its state. Like RabbitMQ, this broker sends the retained state only to an
// exact filter. The sender has so many receivers that it uses the wildcard.
func TestSenderFetchesTheStateOfAnEarlierVersion(t *testing.T) {
	t.Parallel()
	b, path := mqtttest.StartBroker(t), filepath.Join(t.TempDir(), "edge.db")
	edge := openPeer(t, "edge", path, b.URL(), orders)
	edge.order("billing", 3)
	edge.stopRelay()
	shown := edge.show(runKey{"default", "s"})
	item := record.ReceiptItem{Tenant: "default", Run: "s", Branch: shown.Branch, Ranges: [][2]int64{{1, shown.LSN}}, Outcome: record.Stored}
	if n, err := edge.box.ReceiptedBy(t.Context(), &record.Receipt{From: "hq", Epoch: 1, Items: []record.ReceiptItem{item}}, "i"); n != 3 || err != nil {
		t.Fatalf("%d commands receipted, error %v", n, err)
	}
	for i := range 50 {
		edge.write("INSERT INTO receipt (branch, lsn, hi, receiver, outcome, epoch, at_us, db) "+
			"VALUES (0, ?1, ?1, 'other' || ?1, 'stored', 1, 0, 'db')", i)
	}
	edge.shutdown()

	topic, restored := record.Topics{}.NodeState("hq"), control.Birth{Node: "hq", Instance: "i", Epoch: 2, Online: true}
	hq, err := mqtt.Dial(t.Context(), relay.MQTTOptions(b.URL(), "hq"))
	if err != nil {
		t.Fatal(err)
	}
	defer hq.Close()
	hq.Publish(topic, true, restored.Append(nil))
	testkit.Receive(t, "a PUBACK", hq.Publish("barrier", false, nil).Done())

	var subscribed, unsubscribed atomic.Bool
	var commands atomic.Int64
	broker := mqtttest.NewProxy(t, b.Addr())
	broker.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		switch exact := bytes.Contains(p.Raw, []byte(topic)); {
		case exact && p.Type == mqtttest.Subscribe:
			subscribed.Store(true)
		case exact && p.Type == mqtttest.Unsubscribe:
			unsubscribed.Store(true)
		case exact && !up && !subscribed.Load():
			return mqtttest.Drop
		case p.Type == mqtttest.Publish && strings.HasSuffix(p.Topic(), "/hq/inbox"):
			commands.Add(1)
		}
		return mqtttest.Pass
	})
	edge = openPeer(t, "edge", path, broker.URL(), orders)
	edge.awaitCount(3, "SELECT count(*) FROM unreceipted")
	testkit.Eventually(t, "the commands are repeated on the legacy topic", func() bool { return commands.Load() >= 3 })
	testkit.Eventually(t, "the subscription is removed", unsubscribed.Load)
}
