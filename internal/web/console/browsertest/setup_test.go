//go:build browser

package browsertest

import (
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/ops"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestRuleStandsOutUntilItMatches(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(o *node.Options) {
		o.Messaging.Subscriptions = []node.Subscription{{Filter: "valve/+", Agent: "clerk", Run: "{1}"}}
	})
	b := newTab(t, n.origin)
	b.open("/")
	b.see(wholePage, "The node is healthy", "1 subscription rule has never matched")

	b.follow("See the setup")
	b.see(wholePage, "The rule valve/+ for agent clerk has never matched", "--approve pay")

	n.publish("valve/hall")
	b.see(wholePage, "valve/hall")
	b.seeNo(wholePage, "never matched")
}

// withMarkupInSetup adds markup to the fields of the Setup page. A run's name is too short for all of it.
func withMarkupInSetup(o *node.Options) {
	o.Messaging.Subscriptions = []node.Subscription{
		{Filter: markup("filter"), Agent: "clerk", Run: tag("rule-run")},
		{Filter: "noise/#", Agent: "clerk"},
	}
	o.Messaging.Ignore = []string{markup("ignored"), "noise/#"}
	o.Calls.Idempotent = append(o.Calls.Idempotent, markup("pattern"))
	o.Schedules = []node.Schedule{{Spec: "@every 1000h", Agent: "clerk", Run: "ticking"}}
}

// publish sends a message to the node's broker, once the node has subscribed.
func (n *testNode) publish(topic string) {
	n.t.Helper()
	var brokers []ops.SetupBroker
	testkit.Eventually(n.t, "the subscription", func() bool {
		s, err := ops.ReadSetup(n.t.Context(), n.Store())
		must(n.t, err)
		brokers = s.Brokers
		return len(brokers) > 0 && brokers[0].State == "connected"
	})

	c, err := mqtt.Dial(n.t.Context(), mqtt.Options{Broker: brokers[0].Address, ClientID: "device", ConnectTimeout: testkit.Timeout})
	must(n.t, err)
	defer c.Close()
	testkit.Receive(n.t, "a PUBACK", c.Publish(topic, false, []byte("1")).Done())
}

// publishMarkupTopic gives a rule of withMarkupInSetup a last topic, without causing a step.
func (n *testNode) publishMarkupTopic() {
	n.t.Helper()
	n.publish("noise/" + markup("last-topic"))
	testkit.Eventually(n.t, "the count", func() bool {
		s, err := ops.ReadSetup(n.t.Context(), n.Store())
		must(n.t, err)
		return s.Rules[len(s.Rules)-1].Messages > 0
	})
}
