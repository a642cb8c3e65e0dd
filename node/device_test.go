package node

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/mqtt"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// lamp answers a button press with an event, a message for the lamp, and one for the fleet.
func lamp(_ context.Context, s agent.Step) (agent.Effects, error) {
	var press struct{ Text string }
	err := json.Unmarshal(s.Input.Data, &press)
	return agent.Effects{
		Events: []agent.Event{{Type: "pressed", Data: s.Input.Data}},
		Messages: []agent.Message{
			{Topic: "report", Payload: []byte(press.Text), Uplink: true},
			{Topic: "lamp", Payload: []byte(press.Text)},
		},
	}, err
}

// site is a broker that the node reaches through a proxy, which notes what the node publishes.
type site struct {
	*mqtttest.Proxy
	t      *testing.T
	direct string

	cutConnect atomic.Pointer[string] // the client ID whose next connection fails

	mu        sync.Mutex
	published map[string][]string // payloads by topic
	rejected  string              // the proxy disconnects when it sees this payload
}

func newSite(t *testing.T) *site {
	b := mqtttest.StartBroker(t)
	s := &site{Proxy: mqtttest.NewProxy(t, b.Addr()), t: t, direct: b.URL(), published: map[string][]string{}}
	s.OnPacket(func(p mqtttest.Packet, up bool) mqtttest.Action {
		if id := s.cutConnect.Load(); id != nil && p.Type == mqtttest.Connect && bytes.Contains(p.Raw, []byte(*id)) {
			s.cutConnect.Store(nil)
			return mqtttest.CutBefore
		}
		if !up || p.Type != mqtttest.Publish {
			return mqtttest.Pass
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if s.rejected != "" && string(p.Payload()) == s.rejected {
			return mqtttest.CutBefore
		}
		s.published[p.Topic()] = append(s.published[p.Topic()], string(p.Payload()))
		return mqtttest.Pass
	})
	return s
}

// broker has a long timeout, so that a slow machine causes no duplicates.
func (s *site) broker() Broker { return Broker{URL: s.URL(), Timeout: testkit.Timeout} }

func (s *site) down() {
	s.Refuse(true)
	s.Cut()
}

func (s *site) reject(payload string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rejected = payload
}

func (s *site) publish(topic string, retain bool, payload string) {
	s.t.Helper()
	o := Broker{URL: s.direct, ClientID: rand.Text(), Timeout: testkit.Timeout}.clientOptions()
	c, err := mqtt.Dial(s.t.Context(), o)
	must(s.t, err)
	defer c.Close()

	d := c.Publish(topic, retain, []byte(payload))
	testkit.Receive(s.t, "a PUBACK", d.Done())
	must(s.t, d.Error())
}

func (s *site) press(name string) { s.publish("button", false, name) }

// expect waits for as many messages on a topic as want has words, and compares them.
func (s *site) expect(topic, want string) {
	s.t.Helper()
	var got []string
	testkit.Eventually(s.t, topic+" gets "+want, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		got = slices.Clone(s.published[topic])
		return len(got) >= len(strings.Fields(want))
	})
	if strings.Join(got, " ") != want {
		s.t.Fatalf("%s got %q, want %q", topic, got, want)
	}
}

// gateway is a node that can be restarted with other brokers.
type gateway struct {
	*Node
	t    *testing.T
	path string
	log  *testkit.Log

	holdPoison bool
}

func newGateway(t *testing.T) *gateway {
	t.Parallel()
	return &gateway{t: t, path: newPath(t)}
}

func lampOptions(uplink, devices Broker) Options {
	return Options{
		Name: "n1", Broker: uplink, DeviceBroker: devices,
		Agents:    map[string]agent.Agent{"a": agent.Func(lamp)},
		Messaging: Messaging{Subscriptions: []Subscription{{Filter: "button", Agent: "a", Run: "r"}}},
	}
}

func (g *gateway) restart(uplink, devices Broker) {
	if g.Node != nil {
		must(g.t, g.Close())
	}

	g.log = &testkit.Log{}
	o := lampOptions(uplink, devices)
	o.Logger = slog.New(slog.NewMultiHandler(slog.NewTextHandler(g.log, nil), slog.NewTextHandler(g.t.Output(), nil)))
	o.Messaging.HoldPoison = g.holdPoison
	g.Node = open(g.t, g.path, o)
	start(g.t, g.Run)
}

// awaitCheck waits until a readiness check reports a text, or passes if that is empty.
func (g *gateway) awaitCheck(name, text string) {
	g.t.Helper()
	testkit.Eventually(g.t, "check "+name+" reports '"+text+"'", func() bool {
		for _, c := range g.http.checks {
			if c.Name == name {
				trouble, err := c.Run(g.t.Context())
				return err == nil && (trouble == "") == (text == "") && strings.Contains(trouble, text)
			}
		}
		return false
	})
}

func (g *gateway) awaitLog(text string) {
	g.t.Helper()
	testkit.Eventually(g.t, "the log has "+text, func() bool { return strings.Contains(g.log.String(), text) })
}

func (g *gateway) awaitStats(what string, ok func(outbox.Stats) bool) {
	g.t.Helper()
	testkit.Eventually(g.t, what, func() bool {
		s, err := outbox.New(g.Store(), "n1").Stats(g.t.Context(), "")
		must(g.t, err)
		return ok(s)
	})
}

func (g *gateway) awaitPending(n int64) {
	g.t.Helper()
	g.awaitStats("the expected backlog", func(s outbox.Stats) bool { return s.Pending == n })
}

// press takes the step of a button press without a broker.
func (g *gateway) press(name string) {
	in := Input{Agent: "a", Run: "r", Type: "press", Data: []byte(`{"text":"` + name + `"}`)}
	must(g.t, wait(g.t, g.Node, send(g.t, g.Node, in)))
}

func TestEitherBrokerWorksWhileTheOtherHangs(t *testing.T) {
	g, fleet, local := newGateway(t), newSite(t), newSite(t)
	fleet.Stall(true) // the state check never ends
	g.restart(fleet.broker(), local.broker())
	g.awaitCheck("device", "")

	local.press("a")
	local.press("b")
	local.expect("lamp", "a b")
	g.awaitPending(5) // the run's start, two events and two reports

	local.Stall(true)
	fleet.Stall(false)
	g.press("c")
	fleet.expect("report", "a b c")
	g.awaitPending(1)

	g.awaitCheck("inbound", "")
	fleet.press("x") // the rule is not subscribed here
	local.Stall(false)
	local.press("d")
	local.expect("lamp", "a b c d")
	g.awaitPending(0)

	local.down()
	g.awaitCheck("device", "since")
	g.awaitCheck("relay", "")
	must(t, g.Close())
	fleet.expect("lamp", "")
	if len(local.published) != 1 {
		t.Errorf("the device broker got more than the lamp's messages: %v", local.published)
	}
}

func TestAddingAndRemovingTheDeviceBrokerKeepsTheBacklog(t *testing.T) {
	g, fleet, local := newGateway(t), newSite(t), newSite(t)
	g.restart(fleet.broker(), Broker{})
	g.awaitCheck("inbound", "")
	g.press("a")
	g.awaitPending(0)
	fleet.down()
	g.press("b")
	fleet.press("queued")

	g.restart(fleet.broker(), local.broker())
	local.expect("lamp", "b")
	fleet.Refuse(false)
	local.expect("lamp", "b queued")
	g.awaitLog("removed subscriptions")
	g.awaitCheck("device", "")
	fleet.press("ignored")
	g.awaitPending(0)

	local.down()
	g.press("passed") // by the branch queue
	g.awaitPending(1)
	fleet.down()
	g.press("last")

	g.restart(fleet.broker(), Broker{})
	g.awaitLog("may still queue inputs")
	fleet.Refuse(false)
	g.awaitPending(0)
	fleet.expect("lamp", "a passed last")
	fleet.expect("report", "a b queued passed last")
}

// The only broker becomes the device broker, and then the only one again.
func TestQueuedInputsSurviveABrokersChangeOfRole(t *testing.T) {
	t.Parallel()
	for _, uplink := range []string{"another broker", "the same broker"} {
		t.Run(uplink, func(t *testing.T) {
			g, local := newGateway(t), newSite(t)
			fleet, moved := local, "removed subscriptions"
			if uplink == "another broker" {
				fleet, moved = newSite(t), "moved the subscriptions"
			}
			g.restart(local.broker(), Broker{})
			g.awaitCheck("inbound", "")
			must(t, g.Close())

			local.press("a")
			g.restart(fleet.broker(), local.broker())
			g.awaitLog(moved)
			local.expect("lamp", "a")
			local.press("b")
			local.expect("lamp", "a b")
			g.awaitPending(0)
			must(t, g.Close())

			if fleet != local { // the former session must not keep queuing anything
				local.publish("postrider/v1/default/nodes/n1/inbox/shop", false,
					`{"specversion":"1.0","id":"1","source":"s","type":"t","toagent":"a","torun":"r","data":{"text":"x"}}`)
			}
			local.press("c")
			g.restart(local.broker(), Broker{})
			g.awaitLog("moved the subscriptions")
			local.press("d")
			local.expect("lamp", "a b c d")
		})
	}
}

// Until the former session is unsubscribed, both sessions get every input.
func TestFormerSessionIsRetriedBeforeNewInputsAreTaken(t *testing.T) {
	g, local := newGateway(t), newSite(t)
	g.restart(local.broker(), Broker{})
	g.awaitCheck("inbound", "")
	must(t, g.Close())

	local.press("a")
	local.cutConnect.Store(new(g.db.id.ClientID + "-in"))
	g.restart(Broker{URL: mqtttest.Port(t)}, local.broker())
	g.awaitCheck("device", "")
	local.press("b")
	local.expect("lamp", "a b")
}

func TestStaleCopyLeavesTheDevicesAlone(t *testing.T) {
	t.Parallel()
	for name, ahead := range map[string]int64{"rolled back": 100, "second copy": 0} {
		t.Run(name, func(t *testing.T) {
			g, fleet, local := newGateway(t), newSite(t), newSite(t)
			g.restart(Broker{URL: mqtttest.Port(t)}, Broker{})
			g.press("a")
			s, err := outbox.New(g.Store(), "n1").Standing(t.Context())
			must(t, err)
			other := control.Birth{Node: "n1", Instance: "OTHER", DB: s.DB, Epoch: s.Epoch, FirstEpoch: s.FirstEpoch, ShipSeq: ahead}
			fleet.publish("postrider/v1/nodes/n1/state", true, string(other.Append(nil)))

			// The first process has no device broker, so the outcome does not depend on how long the check takes.
			g.restart(fleet.broker(), Broker{})
			g.awaitCheck("relay", "not the newest copy")
			fleet.down()
			g.restart(fleet.broker(), local.broker())
			g.awaitLog("the device broker is not used")
			g.awaitCheck("device", "not the newest copy")

			if ahead == 0 { // the uplink accepts a broker that has lost its retained messages
				g.restart(newSite(t).broker(), local.broker())
				g.awaitCheck("relay", "")
				if cause, err := outbox.New(g.Store(), "n1").Displaced(t.Context()); cause == "" {
					t.Errorf("an empty broker has cleared the finding: %v", err)
				}
			}

			must(t, g.Close())
			if n := local.Counts().Connections; n > 0 {
				t.Errorf("the stale copy opened %d connections to the device broker", n)
			}
		})
	}
}

// loseName returns a gateway whose name another database had until just now. Its uplink is down, message "a" is pending,
// and its session at the device broker holds an input of the other database.
func loseName(t *testing.T) (g *gateway, fleet, local *site) {
	owner, fleet, local := newGateway(t), newSite(t), newSite(t)
	owner.restart(Broker{URL: fleet.direct}, Broker{})
	owner.press("owner")
	owner.awaitPending(0)

	fleet.down()
	g = &gateway{t: t, path: newPath(t)}
	g.restart(fleet.broker(), local.broker())
	g.awaitCheck("device", "")

	fleet.Refuse(false)
	g.awaitCheck("device", "another database is online")
	local.Await("both connections are closed", func(c mqtttest.Counts) bool { return c.Open == 0 })
	g.press("a")
	fleet.down()
	g.awaitCheck("relay", "unreachable")
	g.awaitCheck("device", "another database is online")
	local.expect("lamp", "")

	local.press("for-the-owner")
	must(t, owner.Close())
	return g, fleet, local
}

func TestDatabaseThatLosesItsNameLeavesTheDevices(t *testing.T) {
	g, fleet, local := loseName(t)
	fleet.Refuse(false)
	g.awaitCheck("device", "")
	local.press("b")
	local.expect("lamp", "a b")
}

func TestInputsOfAnotherDatabaseAreDiscardedOnceAcrossRestarts(t *testing.T) {
	g, fleet, local := loseName(t)
	local.down()
	fleet.Refuse(false)
	g.awaitPending(1) // the uplink has shipped, so the name is back

	fleet.down()
	g.restart(fleet.broker(), local.broker())
	local.Refuse(false)
	g.awaitCheck("device", "")
	local.press("b")
	local.expect("lamp", "a b")
	g.awaitStats("an empty device queue", func(s outbox.Stats) bool { return s.DevicePending == 0 })
	must(t, g.Close())

	local.press("c")
	g.restart(fleet.broker(), local.broker())
	g.awaitCheck("device", "")
	local.press("d")
	local.expect("lamp", "a b c d")
}

func TestDeviceMessageBecomesADeadLetterWithoutTheUplink(t *testing.T) {
	g, local := newGateway(t), newSite(t)
	g.restart(Broker{URL: mqtttest.Port(t)}, local.broker())
	local.reject("poison")
	g.press("poison")
	g.press("b")
	local.expect("lamp", "b")
	g.awaitStats("a dead letter", func(s outbox.Stats) bool { return s.Dead == 1 })

	local.reject("")
	_, err := admin.RequeueRecords(t.Context(), g.Store(), admin.Selection{All: true}, "")
	must(t, err)
	local.expect("lamp", "b poison")
}

func TestHeldDeviceMessageIsReportedUntilItIsDropped(t *testing.T) {
	g, local := newGateway(t), newSite(t)
	g.holdPoison = true
	g.restart(Broker{URL: mqtttest.Port(t)}, local.broker())
	local.reject("poison")
	g.press("poison")
	g.press("b")
	g.awaitCheck("device", "run default/r wait behind record 4")

	_, err := admin.DropRecords(t.Context(), g.Store(), admin.Selection{Rows: []int64{4}}, "")
	must(t, err)
	local.expect("lamp", "b")
	g.awaitCheck("device", "")
}

func TestSeparateRelayServesTheDevices(t *testing.T) {
	t.Parallel()
	path, local := newPath(t), newSite(t)
	o := lampOptions(Broker{}, Broker{})
	var log testkit.Log
	r := RelayOptions{Broker: Broker{URL: mqtttest.Port(t)}, DeviceBroker: local.broker(), Messaging: o.Messaging,
		Logger: slog.New(slog.NewTextHandler(&log, nil))}
	o.Messaging, o.Limits.MaxBacklog, o.Logger = Messaging{}, 1000, echoOptions(t).Logger
	start(t, open(t, path, o).Run)

	for range 2 { // the second waits for the lock
		start(t, func(ctx context.Context) error { return RunRelay(ctx, path, r) })
	}
	for _, text := range []string{"subscribed to inputs", "another relay holds", "--max-backlog also stops device inputs"} {
		testkit.Eventually(t, "the log has "+text, func() bool { return strings.Contains(log.String(), text) })
	}

	local.press("a")
	local.expect("lamp", "a")
	if n := local.Counts().Connections; n != 2 {
		t.Errorf("the device broker got %d connections, want 2", n)
	}
}

func TestInvalidDeviceBroker(t *testing.T) {
	t.Parallel()
	uplink := Broker{URL: "127.0.0.1:1", ClientID: "gw"}
	for option, o := range map[string]Options{
		"DeviceBroker":          lampOptions(Broker{}, uplink),
		"DeviceBroker.ClientID": lampOptions(uplink, uplink),
		"DeviceBroker.MaxRate":  lampOptions(uplink, Broker{URL: uplink.URL, MaxRate: -1}),
	} {
		_, err := Open(t.Context(), newPath(t), o)
		if bad, ok := errors.AsType[*OptionError](err); !ok || bad.Option != option {
			t.Errorf("got %v, want an error about %s", err, option)
		}
	}
}
