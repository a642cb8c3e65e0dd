package relay_test

import (
	"testing"

	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// An ACL from before the upgrade allows only the legacy topics. Brokers deny a publish by dropping it or by disconnecting.
func TestDeniedNamedTopicIsDetected(t *testing.T) {
	t.Parallel()
	for name, deny := range map[string]mqtttest.Action{"drops": mqtttest.Drop, "disconnects": mqtttest.CutBefore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, named := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr()), record.Named(record.Topics{}.Receipts(nodeName), nodeName)
			proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
				if p.Topic() == named {
					return deny
				}
				return mqtttest.Pass
			})
			var log testkit.Log
			v := scriptedReceiver(t, proxy.URL(), log.Logger(), &fakeInbox{})
			testkit.Eventually(t, "the node falls back to the legacy topics", func() bool { return log.Count("using the legacy topics") == 1 })
			awaitHealthy(t, v)
		})
	}
}
