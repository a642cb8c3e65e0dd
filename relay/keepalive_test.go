package relay_test

import (
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

func TestFailedSessionMakesTheIdleReceiverPing(t *testing.T) {
	t.Parallel()
	m, keys := newSyncFixture(t), someRuns(1, 1)
	inbound := mqtttest.NewProxy(t, m.proxy.Target())
	var pings atomic.Int64
	var answered atomic.Bool // the receiver has nothing to verify
	inbound.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		if answered.Store(!up); p.Type == mqtttest.Pingreq {
			pings.Add(1)
		}
		return mqtttest.Pass
	})
	broker := relay.MQTTOptions(inbound.URL(), "inputs")
	broker.KeepAlive = time.Hour
	receiver := relay.NewReceiver(m.box, &ingress.Ingress{Node: nodeName}, broker, (&fakeInbox{}).receive, relay.ReceiverOptions{})
	m.runRelay(newRelay(m.box, m.proxy.URL(), nil, relay.Options{Receiver: receiver}))
	awaitControlTopics(inbound)
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")
	m.awaitShipped()
	testkit.Eventually(t, "the receiver is idle", answered.Load)

	before := pings.Load()
	m.proxy.Cut()
	testkit.Eventually(t, "the receiver pings", func() bool { return pings.Load() > before })
}
