package node

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// testCluster is two addresses of one broker. A process starts with the first, because the second is down until failOver.
type testCluster struct {
	first, second *mqtttest.Proxy
	broker        Broker
	log           testkit.Log
}

func newTestCluster(t *testing.T, broker Broker) *testCluster {
	addr := strings.TrimPrefix(broker.URL, "tcp://")
	c := &testCluster{first: mqtttest.NewProxy(t, addr), second: mqtttest.NewProxy(t, addr)}
	c.second.Refuse(true)
	c.broker = Broker{URL: fmt.Sprintf("tcp://u:se,cret@%s, tcp://u:se,cret@%s,", c.first.Addr(), c.second.Addr()), Timeout: 2 * time.Second}
	t.Cleanup(func() {
		if t.Failed() || c.log.Count("cret") > 0 || c.log.Count("u:se") > 0 {
			t.Errorf("the log, which must not have the password:\n%s", &c.log)
		}
	})
	return c
}

func (c *testCluster) failOver(fault func(*mqtttest.Proxy)) {
	c.second.Refuse(false)
	fault(c.first)
}

func (c *testCluster) awaitLog(t *testing.T, text string) {
	t.Helper()
	testkit.Eventually(t, text+" is logged", func() bool { return c.log.Count(text) > 0 })
}

func cutAfterConnack(p *mqtttest.Proxy) {
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if packet.Type == mqtttest.Connack {
			return mqtttest.CutAfter
		}
		return mqtttest.Pass
	})
	p.Cut()
}

var serverFaults = map[string]func(*mqtttest.Proxy){
	"dies":               func(p *mqtttest.Proxy) { p.Refuse(true); p.Cut() },
	"hangs":              func(p *mqtttest.Proxy) { p.Stall(true) },
	"drops each session": cutAfterConnack,
	"sends no PUBACK":    func(p *mqtttest.Proxy) { p.DropPubacks(-1) },
}

func publishOnce(t *testing.T, broker Broker, topic, payload string) {
	t.Helper()
	c, err := mqtt.Dial(t.Context(), mqtt.Options{Broker: broker.URL, ClientID: "device", ConnectTimeout: testkit.Timeout})
	must(t, err)
	defer c.Close()
	d := c.Publish(topic, false, []byte(payload))
	testkit.Receive(t, "the PUBACK", d.Done())
	must(t, d.Error())
}

// The input arrives over MQTT and its event is shipped, which needs all three connections of the node.
func TestNodeFailsOver(t *testing.T) {
	t.Parallel()
	for name, fault := range serverFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := startBroker(t)
			c, o := newTestCluster(t, broker), echoOptions(t)
			o.Broker, o.Logger = c.broker, c.log.Logger()
			n := open(t, newPath(t), o)
			start(t, n.Run)
			c.awaitLog(t, "subscribed to inputs")
			c.awaitLog(t, "msg=connected")

			c.failOver(fault)
			publishOnce(t, broker, "postrider/v1/acme/nodes/n1/inbox/shop",
				`{"specversion":"1.0","id":"1","source":"/shop","type":"order","toagent":"a","torun":"r","data":1}`)
			testkit.Eventually(t, "the input's event is shipped", func() bool {
				var shipped int
				must(t, n.Store().Get(t.Context(), "SELECT coalesce(max(shipped), 0) FROM branch", nil, &shipped))
				return shipped == 2
			})
			c.awaitLog(t, `trying the next one" address=`+c.first.Addr())
		})
	}
}

// A cluster that has just lost a server closes several connections in a row, also on its other servers.
func TestUnsettledClusterIsNotTakenToRefuseRetainedMessages(t *testing.T) {
	t.Parallel()
	c, o := newTestCluster(t, startBroker(t)), echoOptions(t)
	cuts := 0
	c.first.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if !p.Retain() || cuts == 4 { // two rounds, each with and without a will
			return mqtttest.Pass
		}
		cuts++
		return mqtttest.CutBefore
	})
	o.Broker, o.Logger = Broker{URL: c.broker.URL, Timeout: testkit.Timeout}, c.log.Logger()
	start(t, open(t, newPath(t), o).Run)
	c.awaitLog(t, "msg=connected")
	if c.log.Count("the broker refuses") > 0 {
		t.Error("the node has given up a feature")
	}
}

func TestFoldFailsOver(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"dies", "hangs", "drops each session"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := startBroker(t)
			c := newTestCluster(t, broker)
			start(t, func(ctx context.Context) error {
				return RunFold(ctx, filepath.Join(t.TempDir(), "fold.db"), FoldOptions{Broker: c.broker, Logger: c.log.Logger()})
			})
			c.awaitLog(t, "msg=subscribed")

			c.failOver(serverFaults[name])
			o := echoOptions(t)
			o.Broker = broker
			n := open(t, newPath(t), o)
			start(t, n.Run)
			send(t, n, Input{Agent: "a"})
			c.second.Await("the fold has stored the events", func(c mqtttest.Counts) bool { return c.ClientPubacks > 0 })
			c.awaitLog(t, `trying the next one" address=`+c.first.Addr())
		})
	}
}
