package relay_test

import (
	"slices"
	"sync/atomic"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// A forgotten filter would never be removed.
func TestSessionIsKeptWhenTheAddressesChange(t *testing.T) {
	t.Parallel()
	broker, db := mqtttest.StartBroker(t), newDatabase(t)
	counter := mqtttest.NewProxy(t, broker.Addr())
	a, b, c := mqtttest.NewProxy(t, counter.Addr()).URL(), mqtttest.NewProxy(t, counter.Addr()).URL(), mqtttest.NewProxy(t, counter.Addr()).URL()
	var removals atomic.Int64
	counter.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Unsubscribe && slices.Contains(p.Filters(), "old/+") {
			removals.Add(1)
		}
		return mqtttest.Pass
	})
	inbox := &fakeInbox{}
	receive := func(list string, rules ...string) (stop func()) {
		v := db.receiver(list, newIngress(t, rules...), inbox.receive, relay.ReceiverOptions{})
		stop = db.startReceiver(broker.URL(), v)
		awaitHealthy(t, v)
		testkit.Eventually(t, "the filters are granted", func() bool { return db.inputsGranted() })
		return stop
	}
	for _, list := range []string{a, a + "," + b, b + "," + a, c + "," + b, c} {
		stop := receive(list, "old/+=counter/{1}")
		stop()
		awaitClosed(counter)
	}
	receive(a + "," + b + "," + c)
	testkit.Eventually(t, "the old filter is removed under every address", func() bool {
		return db.count("SELECT count(*) FROM subscription WHERE filter = 'old/+'") == 0
	})
	if n := removals.Load(); n != 1 {
		t.Errorf("got %d UNSUBSCRIBEs of the old filter, want 1", n)
	}
}
