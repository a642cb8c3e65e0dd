package relay_test

import (
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// An ACL from before 0.2.0 denies the topics that name their writer, and Mosquitto then drops their messages.
func TestDeniedReceiptsTopicCausesAWarning(t *testing.T) {
	t.Parallel()
	broker := mqtttest.StartBroker(t)
	proxy, topic := mqtttest.NewProxy(t, broker.Addr()), record.Topics{}.Receipts(nodeName, nodeName)
	var probes atomic.Int64
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if p.Topic() != topic {
			return mqtttest.Pass
		}
		probes.Add(1)
		return mqtttest.Drop
	})

	var log testkit.Log
	n := newDatabase(t)
	v := n.receiver(proxy.URL(), newIngress(t), new(fakeInbox).receive, relay.ReceiverOptions{Logger: log.Logger()})
	v.SetProbeWait(time.Millisecond)
	n.startReceiver(broker.URL(), v)
	testkit.Eventually(t, "four probes and a warning", func() bool {
		return probes.Load() == 4 && log.Count("check the broker's ACL") == 1
	})
}
