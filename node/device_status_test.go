package node

import (
	"context"
	"crypto/rand"
	"testing"

	"postrider/agent"
	"postrider/internal/host"
	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testkit"
)

// awaitStatus waits until the topic "status" has a payload.
func (s *site) awaitStatus(want string) {
	s.t.Helper()
	o := Broker{URL: s.direct, ClientID: rand.Text(), Timeout: testkit.Timeout}.clientOptions()
	c, err := mqtt.Observe(s.t.Context(), o)
	must(s.t, err)
	defer c.Close()

	must(s.t, c.Subscribe(s.t.Context(), "status"))
	for got := ""; got != want; {
		got = string(testkit.Receive(s.t, "the status "+want, c.C()).Payload)
	}
}

// eachLayout runs a test with each way to reach the devices' broker. run starts a node, and stop ends its relay.
func eachLayout(t *testing.T, test func(t *testing.T, local *site, run func(Options, host.Apps) (stop func()))) {
	t.Parallel()
	for _, layout := range []string{"one broker", "dead uplink", "separate relay"} {
		t.Run(layout, func(t *testing.T) {
			t.Parallel()
			local, path := newSite(t), newPath(t)
			test(t, local, func(o Options, apps host.Apps) func() {
				r := RelayOptions{Broker: local.broker(), Messaging: o.Messaging}
				switch layout {
				case "one broker":
					o.Broker = local.broker()
				case "dead uplink":
					fleet := newSite(t)
					fleet.down()
					o.Broker, o.DeviceBroker = fleet.broker(), local.broker()
				default:
					o.Messaging = Messaging{}
				}

				n, err := Open(t.Context(), path, o.WithApps(apps))
				must(t, err)
				t.Cleanup(func() { must(t, n.Close()) })
				if stop := start(t, n.Run); n.relay != nil {
					return stop
				}
				return start(t, func(ctx context.Context) error { return RunRelay(ctx, path, r) })
			})
		})
	}
}

func TestDeviceStatusFollowsTheNode(t *testing.T) {
	eachLayout(t, func(t *testing.T, local *site, run func(Options, host.Apps) func()) {
		o := lampOptions(Broker{}, Broker{})
		o.Messaging.DeviceStatus = "status"
		stop := run(o, host.Apps{})
		local.awaitStatus("online")

		local.down()
		local.awaitStatus("offline")
		local.Refuse(false)
		local.awaitStatus("online")

		local.publish("status", true, "offline") // a late will
		local.awaitStatus("online")

		stop()
		local.awaitStatus("offline")
	})
}

func TestDatabaseThatLosesItsNameGoesOffline(t *testing.T) {
	owner, fleet, local := newGateway(t), newSite(t), newSite(t)
	owner.restart(Broker{URL: fleet.direct}, Broker{})
	owner.press("owner")
	owner.awaitPending(0)

	fleet.down()
	o := lampOptions(fleet.broker(), local.broker())
	o.Messaging.DeviceStatus = "status"
	g := &gateway{t: t, Node: open(t, newPath(t), o)}
	start(t, g.Run)
	g.awaitCheck("device_status", "")

	fleet.Refuse(false)
	g.awaitCheck("device_status", "another database is online")
	local.awaitStatus("offline")
}

func TestConnectInputFollowsEachConnection(t *testing.T) {
	eachLayout(t, func(t *testing.T, local *site, run func(Options, host.Apps) func()) {
		inputs := make(chan string, 16)
		expect := func(want string) {
			t.Helper()
			if got := testkit.Receive(t, "an input", inputs); got != want {
				t.Fatalf("got the input %s, want %s", got, want)
			}
		}

		o := lampOptions(Broker{}, Broker{})
		o.Agents["a"] = agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			inputs <- s.Input.Type
			return agent.Effects{}, nil
		})
		local.down()
		run(o, host.Apps{Connects: []ingress.Connect{{Agent: "a", Run: "r"}}})
		expect("mqtt.connected")

		local.Refuse(false)
		expect("mqtt.connected")
		local.press("a") // the subscription is in place
		expect("mqtt.message")

		local.Cut()
		for got := ""; got != "mqtt.connected"; { // the press may be redelivered
			got = testkit.Receive(t, "an input", inputs)
		}
	})
}
