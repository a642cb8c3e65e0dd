package relay_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// numbered returns count messages on a topic, with their numbers as payloads.
func numbered(topic string, count int) (messages []agent.Message) {
	for i := range count {
		messages = append(messages, agent.Message{Topic: topic, Payload: []byte(strconv.Itoa(i))})
	}
	return messages
}

func (b *simBroker) count(topicPrefix string) (n int) {
	for _, p := range b.Published() {
		if strings.HasPrefix(p.Topic, topicPrefix) {
			n++
		}
	}
	return n
}

func TestReorderingBrokerCannotReverseATopic(t *testing.T) {
	for name, batch := range map[string]time.Duration{"single events": 0, "batches": time.Minute} {
		t.Run(name, func(t *testing.T) {
			brokersTest(t, func(t *testing.T, n *deviceNode) {
				n.sim.reorders = true
				n.step("a", 0, plain("ON"), plain("OFF"))
				n.step("b", 3, retained("LOW"))
				n.step("a", 0, retained("HIGH"))
				n.step("c", 0, plain("STOP"))

				n.restart(relay.Options{Batch: batch})
				n.awaitShipped()
				n.expect(n.seen(""), "ON OFF LOW HIGH STOP", 0)
			})
		})
	}
}

func TestTopicsWaitForTheirPubacksInParallel(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		const runs, each = 8, 100
		for i := range runs {
			n.step(fmt.Sprint("r", i), 0, numbered(fmt.Sprint("lamp/", i), each)...)
		}

		n.restart(relay.Options{Poll: time.Hour})
		<-time.After((each + 10) * roundTrip)
		if got := n.sim.count("lamp/"); got != runs*each {
			t.Errorf("%d of %d messages have arrived", got, runs*each)
		}
	})
}

// The backlogs are larger than the waitlist.
func TestBusyTopicDelaysNoOtherRun(t *testing.T) {
	large := agent.Message{Topic: pump, Payload: make([]byte, 200<<10)}
	for name, fill := range map[string]func(n *deviceNode, i int){
		"one run":   func(n *deviceNode, _ int) { n.step("a", 0, large) },
		"many runs": func(n *deviceNode, i int) { n.step(fmt.Sprint("r", i), 0, large) },
	} {
		t.Run(name, func(t *testing.T) {
			deviceTest(t, func(t *testing.T, n *deviceNode) {
				n.sim.roundTrip = time.Second
				n.step("a", 0, numbered(pump, 100)...)
				for i := range 50 {
					fill(n, i)
				}
				n.restart(relay.Options{})
				<-time.After(10 * time.Second)

				n.step("b", 20)
				<-time.After(time.Second)
				if got := n.sim.count("pb"); got != 20 {
					t.Errorf("%d of the 20 messages on other topics have arrived within a round trip", got)
				}
			})
		})
	}
}

func TestWaitingMessageCanExpire(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.sim.roundTrip = 2 * time.Second
		late := plain("late")
		late.ExpiresIn = time.Second
		n.step("a", 0, plain("ON"), late, plain("OFF"))
		n.drain()
		n.expect(n.seen(""), "ON OFF", 0)
	})
}

func TestRewindWithholdsWaitingMessages(t *testing.T) {
	brokersTest(t, func(t *testing.T, n *deviceNode) {
		n.sim.roundTrip = 2 * time.Second
		n.step("a", 0, plain("ON"), plain("kept"))
		n.step("a", 0, slices.Repeat([]agent.Message{plain("rewound")}, 3)...)
		n.step("b", 0, plain("OFF"))
		n.restart(relay.Options{})
		<-time.After(time.Second)

		n.rewind(deviceRun("a"), 1)
		n.awaitShipped()
		n.expect(n.seen(""), "ON kept OFF", 0)
	})
}

func TestShutdownFlushesWaitingMessagesWithTheBatches(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.step("a", 0, numbered(pump, 5)...)
		n.restart(relay.Options{Batch: time.Minute})
		testkit.Eventually(t, "the first message is in flight", func() bool { return n.sim.count(pump) == 1 })
		n.stopRelay()
		n.expect(n.seen(""), "0 1 2 3 4", 0)
	})
}
