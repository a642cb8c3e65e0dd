package node

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// After an outage, the publisher connects first here. A device's answer at QoS 0 would be lost until the receiver is back.
func TestCommandWaitsForTheReceiverOfItsAnswer(t *testing.T) {
	t.Parallel()
	for _, layout := range []string{"one broker", "device broker", "receiver stays down"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			devices, log := newSite(t), &testkit.Log{}
			var refused, subscribed atomic.Bool
			commanded := make(chan bool, 8) // whether the receiver had subscribed
			devices.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
				switch {
				case p.Type == mqtttest.Connect && bytes.HasSuffix(p.Raw, []byte("-in")) && refused.Load():
					return mqtttest.CutBefore
				case p.Type == mqtttest.Subscribe && bytes.Contains(p.Raw, []byte("valve/state")):
					subscribed.Store(true)
				case up && p.Type == mqtttest.Publish && p.Topic() == "valve/set":
					commanded <- subscribed.Load()
				}
				return mqtttest.Pass
			})

			o := Options{Name: "n1", Broker: devices.broker(), Logger: log.Logger()}
			if layout == "device broker" {
				o.Broker, o.DeviceBroker = startBroker(t), o.Broker
			}
			o.Messaging.Subscriptions = []Subscription{{Filter: "valve/state", Agent: "a", Run: ingress.ModeListen}}
			o.Agents = map[string]agent.Agent{"a": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
				return agent.Effects{Messages: []agent.Message{{Topic: "valve/" + s.Input.Type}}}, nil
			})}
			n := open(t, newPath(t), o)
			start(t, n.Run)
			testkit.Eventually(t, "both connect", func() bool {
				return connections(log, devices) == 1 && log.Count(`msg="subscribed to inputs" broker=`+devices.URL()) == 1
			})

			refused.Store(true)
			subscribed.Store(false)
			devices.Cut()
			testkit.Eventually(t, "only the publisher is back", func() bool {
				return connections(log, devices) == 2 && log.Count("cannot receive inputs") > 0
			})

			refused.Store(layout == "receiver stays down")
			limit := time.Now().Add(5 * time.Second) // from then on, the command may leave without the receiver
			send(t, n, Input{Agent: "a", Run: "r", Type: "set", Data: []byte("1")})
			if !testkit.Receive(t, "the command", commanded) && time.Now().Before(limit) {
				t.Error("the command was published before the subscription")
			}
		})
	}
}

func connections(log *testkit.Log, s *site) int { return log.Count("msg=connected broker=" + s.URL()) }
