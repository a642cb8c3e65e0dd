package relay_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

// shipBoth starts a relay on n.uplink, and a Device on n.sim. The receivers have no address, so they open no socket.
func (n *deviceNode) shipBoth(o relay.Options) (stop func()) {
	o.BackoffMax = 50 * time.Millisecond
	o.Birth = newBirth(n.box, "", n.identity())
	o.Birth.AssumeNothingRetainedAfter(n.checkTime)
	in := &ingress.Ingress{Topics: record.Topics{Root: root}, Node: nodeName}
	o.Receiver = relay.NewReceiver(n.box, in, mqtt.Options{}, nil, relay.ReceiverOptions{})

	r := newFakeRelay(n.node, n.uplink.dial, o)
	stopDevice := start(n.t, relay.NewDevice(r, n.sim.dial, mqtt.Options{}, o).Run)
	stopUplink := n.runRelay(r)
	return func() {
		stopUplink()
		stopDevice()
	}
}

func TestDeviceWaitsFiveSecondsAtMostForTheStateCheck(t *testing.T) {
	t.Parallel()
	for check, wait := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n := newDeviceNode(t)
			n.uplink, n.checkTime = &simBroker{}, check
			n.step("a", 0, retained("on"))
			n.restart(relay.Options{})

			<-time.After(wait - roundTrip)
			n.expect(n.seen(""), "", 0)
			<-time.After(2 * roundTrip)
			n.expect(n.seen(""), "on", 0)
		})
	}
}

// A later message at one broker does not supersede an earlier one for the other.
func TestRetainedOrderIsPerBroker(t *testing.T) {
	t.Parallel()
	for _, lateUplink := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newDeviceNode(t)
			n.uplink = &simBroker{}
			late := n.sim
			if lateUplink {
				late = n.uplink
			}
			late.dialDelay = time.Second

			first, second := retained("first"), retained("second")
			first.Uplink, second.Uplink = lateUplink, !lateUplink
			n.step("a", 0, first, second)
			n.drain()

			if !slices.ContainsFunc(late.Published(), func(p mqtttest.FakePublish) bool { return p.Payload == "first" }) {
				t.Errorf("with a late uplink = %v, the late broker got %v", lateUplink, late.Published())
			}
		})
	}
}

// The branch queue has passed both messages, which must not let retention forget the later one.
func TestPruningKeepsTheOrderOfPendingDeviceMessages(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.uplink = &simBroker{}
		n.reject("stuck", mqtttest.Close)
		n.step("a", 0, agent.Message{Topic: "other", Payload: []byte("stuck")}, retained("old"))
		n.step("b", 0, retained("new"))
		n.restart(relay.Options{HoldPoison: true})
		n.awaitCount(1, "SELECT count(*) FROM retained")
		n.awaitCount(0, "SELECT count(*) FROM branch WHERE shipped < exportable")

		n.stopRelay()
		n.prune()
		n.sim.OnPublish(nil)
		n.drain()
		n.expect(slices.Compact(n.seen("")), "new", 1)
	})
}

// The outage puts the message on probation, and the broker forbids the topic of the probes.
func TestDeviceBrokerOutageIsNoFailedDelivery(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.uplink = &simBroker{}
		n.restart(relay.Options{})
		n.step("a", 1)
		n.awaitShipped()

		n.sim.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
		n.step("a", 0, retained("on"))
		n.awaitCount(1, "SELECT count(*) FROM device_queue WHERE hold_us IS NOT NULL AND deliveries > 2")

		n.sim.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
			if strings.HasSuffix(p.Topic, "/probe") {
				return mqtttest.Close
			}
			return mqtttest.Ack
		})
		n.awaitShipped()
		if s := n.stats(); s.Dead != 0 || s.Shipped != 3 {
			t.Errorf("stats %+v, want everything shipped", s)
		}
	})
}

func TestSkippedDeviceMessagesAreNoProgressOfTheUplink(t *testing.T) {
	deviceTest(t, func(t *testing.T, n *deviceNode) {
		n.uplink = &simBroker{}
		n.step("a", 0)
		n.drain()

		metrics := prometheus.NewRegistry()
		n.restart(relay.Options{Metrics: metrics})
		n.step("a", 1)
		n.awaitShipped()
		n.stopRelay()
		if at := metricValue(t, metrics, "postrider_relay_last_ack_timestamp_seconds", ""); at != 0 {
			t.Errorf("the uplink reports an acknowledgement at %v", at)
		}
	})
}
