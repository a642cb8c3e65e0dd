package relay_test

import (
	"fmt"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// At the pace of a cloud broker, a sixth request would wait for the replies to the first five.
func TestManyFiltersAreNotPacedForACloud(t *testing.T) {
	t.Parallel()
	var rules []string
	for i := range 400 {
		rules = append(rules, fmt.Sprintf("valves/%d/state=counter", i))
	}

	for _, role := range []string{"uplink", "device"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			b, db := mqtttest.StartBroker(t), newDatabase(t)
			proxy := mqtttest.NewProxy(t, b.Addr())
			proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
				if p.Type == mqtttest.Suback {
					return mqtttest.Drop
				}
				return mqtttest.Pass
			})

			in, receive := newIngress(t, rules...), (&fakeInbox{}).receive
			if role == "uplink" {
				db.startReceiver(b.URL(), db.receiver(proxy.URL(), in, receive, relay.ReceiverOptions{}))
			} else {
				o := relay.Options{Birth: newBirth(db.box, "", db.identity())}
				o.Birth.AssumeNothingRetainedAfter(0)
				o.Receiver = relay.NewReceiver(db.box, in, mqtt.Options{}, receive, relay.ReceiverOptions{})

				r := newFakeRelay(db, (&simBroker{}).dial, o)
				defer start(t, relay.NewDevice(r, (&simBroker{}).dial, relay.MQTTOptions(proxy.URL(), "in"), o).Run)()
				defer db.runRelay(r)()
			}

			proxy.Await("a sixth SUBSCRIBE on the first connection", func(c mqtttest.Counts) bool {
				return c.Subscribes > 5 && c.Connects == 1
			})
		})
	}
}
