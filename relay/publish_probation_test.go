package relay_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// trialNode is a node with a scripted broker. For each input, its runs emit one event of the input's type, or a message if
// the type is "message".
type trialNode struct {
	*node
	broker scriptedBroker
}

// scriptedBroker is a simBroker or an mqtttest.Fake.
type scriptedBroker interface {
	OnPublish(func(mqtttest.FakePublish) mqtttest.Response)
	Published() []mqtttest.FakePublish
	Cut()
}

func newTrialNode(t *testing.T, broker scriptedBroker) *trialNode {
	t.Helper()
	n := newNodeWith(t, func(_ context.Context, s agent.Step) (agent.Effects, error) {
		if s.Input.Type == "message" {
			return agent.Effects{Messages: []agent.Message{{Topic: "plant/lamp", Payload: s.Input.Data}}}, nil
		}
		return agent.Effects{Events: []agent.Event{{Type: s.Input.Type, Data: s.Input.Data}}}, nil
	})
	return &trialNode{n, broker}
}

// steps submits inputs of these types to a run and waits until the run has consumed them.
func (n *trialNode) steps(run string, types ...string) {
	n.t.Helper()
	for _, typ := range types {
		n.submit("worker", typ, strconv.Quote(typ), runKey{"t", run})
	}
	n.awaitStatus([]runKey{{"t", run}}, "idle")
}

// ship runs a relay as the postrider command does, with the node's state retained at the broker.
func (n *trialNode) ship(o relay.Options) (stop func()) {
	n.t.Helper()
	if fake, ok := n.broker.(*mqtttest.Fake); ok {
		o.Birth = newBirth(n.box, fake.URL(), n.identity())
		o.BackoffMin, o.BackoffMax, o.Poll = time.Millisecond, 50*time.Millisecond, 20*time.Millisecond
		return n.startRelay(fake.URL(), nil, o)
	}
	o.Birth = newBirth(n.box, "", n.identity())
	o.Birth.AssumeNothingRetained()
	return n.runRelay(newFakeRelay(n.node, n.broker.(*simBroker).dial, o))
}

// hasType reports whether p is a record of that type, and not its dead-letter mark.
func hasType(p mqtttest.FakePublish, typ string) bool {
	return strings.Contains(p.Payload, `"type":"`+typ+`"`) && !strings.Contains(p.Payload, record.TypeRecordDead) || p.Payload == `"`+typ+`"`
}

// A poison record becomes a dead letter after maxStrikes failed deliveries, however the broker rejects it, and its mark is
// published. All other records arrive, and none of them becomes a dead letter.
func TestOnlyThePoisonRecordIsDeadLettered(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]mqtttest.Response{"closes": mqtttest.Close, "ignores": mqtttest.Ignore} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				deadLettersOnlyThePoisonRecord(t, &simBroker{}, answer, relay.Options{AckTimeout: 2 * roundTrip})
			})
		})
	}
	t.Run("closes a real connection", func(t *testing.T) {
		deadLettersOnlyThePoisonRecord(t, mqtttest.NewFake(t), mqtttest.Close, relay.Options{})
	})
}

func deadLettersOnlyThePoisonRecord(t *testing.T, broker scriptedBroker, answer mqtttest.Response, o relay.Options) {
	n := newTrialNode(t, broker)
	for _, run := range []string{"run0", "run1", "run2", "run3"} {
		n.steps(run, "good", "good", "good")
	}
	n.steps("run2", "bad", "after")
	n.steps("run3", "message")
	n.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if hasType(p, "bad") || hasType(p, "message") {
			return answer
		}
		return mqtttest.Ack
	})
	n.ship(o)
	n.awaitCount(1, "SELECT count(*) FROM dead")
	testkit.Eventually(t, "the event is dead-lettered", func() bool { return n.stats().Dead == 1 })
	testkit.Eventually(t, "everything except the message is shipped", func() bool { return n.stats().Pending == 1 })
	if c := n.count("SELECT count(*) FROM dead WHERE attempts = 3 AND deliveries >= 5 AND last_error LIKE 'the broker %' AND first_error IS NOT NULL"); c != 1 {
		t.Error("the dead letter lacks the expected attempts, deliveries or errors")
	}
	if c := n.count("SELECT count(*) FROM branch WHERE attempts > 0 AND (SELECT kind FROM outbox WHERE branch = branch.id AND lsn = shipped + 1) IS NOT 3"); c != 0 {
		t.Errorf("%d other records have failed deliveries, want 0", c)
	}
	marks, after := map[string]bool{}, false // a set, because a mark is resent if its PUBACK is late
	for _, p := range n.broker.Published() {
		if strings.Contains(p.Payload, record.TypeRecordDead) {
			marks[p.Payload] = true
		}
		after = after || hasType(p, "after")
	}
	if len(marks) != 1 || !after {
		t.Errorf("got %d marks, next record sent: %v; want 1, true", len(marks), after)
	}
	// The broker has acknowledged no message since the relay started, so the node may lack permission to publish messages.
	testkit.Eventually(t, "the message is held without counting a failed delivery", func() bool {
		return n.count("SELECT count(*) FROM branch WHERE attempts = 0 AND hold_us > 0 AND last_error LIKE '%acknowledged no message%'") == 1
	})
	n.steps("run4", "good")
	testkit.Eventually(t, "other runs continue to ship", func() bool { return n.stats().Pending == 1 })
	n.broker.OnPublish(nil)
	n.awaitShipped()
	if s := n.stats(); s.Dead != 1 {
		t.Errorf("final stats %+v, want 1 dead letter", s)
	}
}

// No kind of outage counts as a failed delivery. When the broker recovers, everything is shipped.
func TestOutagesAreNotFailedDeliveries(t *testing.T) {
	t.Parallel()
	isState := func(p mqtttest.FakePublish) bool { return strings.HasSuffix(p.Topic, "/state") }
	shortTimeout := relay.Options{AckTimeout: 2 * roundTrip, Grace: time.Millisecond}
	runs := []string{"run0", "run1", "run2"}
	deliveries := func(n *trialNode, most int64) {
		testkit.Eventually(n.t, "several delivery attempts", func() bool { return n.count("SELECT max(deliveries) FROM branch") > most })
	}
	// startOutage ships an event of each run, so that failed deliveries would count. It then applies the script and adds events.
	startOutage := func(n *trialNode, o relay.Options, outage func(mqtttest.FakePublish) mqtttest.Response) {
		n.ship(o)
		n.awaitShipped()
		n.broker.OnPublish(outage)
		for _, run := range runs {
			n.steps(run, "good", "good")
		}
	}
	for name, outage := range map[string]func(n *trialNode){
		"disconnects at random times": func(n *trialNode) {
			startOutage(n, shortTimeout, nil)
			random := newRand()
			for i := range 20 {
				before := len(n.broker.Published())
				n.steps(runs[i%3], "good")
				testkit.Eventually(n.t, "the relay publishes again", func() bool { return len(n.broker.Published()) > before })
				// Cut before the PUBACK or long after it. Repeated cuts during a trial look exactly like a poison record.
				if random.IntN(3) == 0 {
					<-time.After(2 * time.Second)
				}
				n.broker.Cut()
			}
		},
		"disconnects after a delay": func(n *trialNode) { // sooner than a record's PUBACK would time out
			last := 0
			startOutage(n, relay.Options{AckTimeout: 10 * time.Second}, func(p mqtttest.FakePublish) mqtttest.Response {
				if p.Conn > last {
					last = p.Conn
					time.AfterFunc(10*roundTrip, n.broker.Cut)
				}
				if isState(p) {
					return mqtttest.Ack
				}
				return mqtttest.Ignore
			})
			testkit.Eventually(n.t, "records are on probation", func() bool { return n.count("SELECT count(hold_us) FROM branch") == 3 })
			sessions := len(n.broker.Published())
			testkit.Eventually(n.t, "more sessions end", func() bool { return len(n.broker.Published()) > sessions+30 })
		},
		"stops responding after a record": func(n *trialNode) {
			silent := map[int]bool{}
			startOutage(n, shortTimeout, func(p mqtttest.FakePublish) mqtttest.Response {
				if !isState(p) {
					silent[p.Conn] = true
				}
				if silent[p.Conn] {
					return mqtttest.Ignore
				}
				return mqtttest.Ack
			})
			deliveries(n, 2+3)
		},
		"never responds": func(n *trialNode) {
			startOutage(n, shortTimeout, func(p mqtttest.FakePublish) mqtttest.Response {
				return mqtttest.Ignore
			})
			deliveries(n, 1)
		},
		"rejects all records": func(n *trialNode) {
			n.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
				if isState(p) {
					return mqtttest.Ack
				}
				return mqtttest.Close
			})
			n.ship(shortTimeout)
			deliveries(n, 2+3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTrialNode(t, &simBroker{})
				for _, run := range runs {
					n.steps(run, "good")
				}
				outage(n)
				// A single failed delivery can happen by chance.
				if c := n.count("SELECT count(*) FROM dead") + n.count("SELECT count(*) FROM branch WHERE attempts > 1"); c != 0 {
					t.Errorf("%d records are dead or have several failed deliveries", c)
				}
				n.broker.OnPublish(nil)
				n.awaitShipped()
				if s := n.stats(); s.Dead != 0 {
					t.Errorf("after the outage: %+v", s)
				}
			})
		})
	}
}
