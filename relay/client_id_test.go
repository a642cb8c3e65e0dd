package relay_test

import (
	"testing"

	"postrider/relay"
)

// Each client id has a session of its own at the broker: what one was told to take says nothing of another's.
func TestEachClientIDHasItsOwnSubscriptions(t *testing.T) {
	t.Parallel()
	b, p, d := startBroker(t), newDatabase(t), &door{}
	begin := func(id string, rules ...string) (stop func()) {
		v := relay.NewReceiver(p.box, inlets(t, rules...), relay.MQTTOptions(b.URL(), id), d.receive, relay.ReceiverOptions{Session: id})
		stop = p.startReceiver(b.URL(), v)
		awaitUp(t, v)
		return stop
	}
	begin("one")()
	begin("two", "lamp/+=counter/lamp")()
	begin("one", "lamp/+=counter/lamp")
	sender(t, b.URL())("lamp/1", "true")
	d.await(t, `{"topic":"lamp/1","json":true,"retained":false}`)
}
