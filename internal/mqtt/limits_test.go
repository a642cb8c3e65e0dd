package mqtt_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// quota is a broker's limit of events in any one second.
type quota struct {
	limit int

	mu       sync.Mutex
	accepted []time.Time
	excess   int
}

func (q *quota) allow() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := len(q.accepted); n >= q.limit && time.Since(q.accepted[n-q.limit]) < time.Second {
		q.excess++
		return false
	}
	q.accepted = append(q.accepted, time.Now())
	return true
}

func (q *quota) publish(mqtttest.FakePublish) mqtttest.Response {
	if q.allow() {
		return mqtttest.Ack
	}
	return mqtttest.Ignore
}

func TestRateLimitHoldsForAllPublishers(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		network.Broker.OnPublish((&quota{limit: 100}).publish)
		c := dial(t, network.Options(mqtt.Options{Limits: mqtt.Limits{Rate: 100}}))
		<-time.After(3 * time.Second) // an idle connection saves up no credit
		start := time.Now()
		var publishers sync.WaitGroup
		for range 3 {
			publishers.Go(func() { publishAll(t, c, "t", 0, 200) })
		}
		publishers.Wait()
		wantElapsed(t, start, 5900*time.Millisecond, 6500*time.Millisecond)
	})
}

func TestFullWindowBlocksUntilAPubackOrATimeout(t *testing.T) {
	t.Parallel()
	for limits, want := range map[mqtt.Limits]int{{InFlight: 3}: 3, {InFlightBytes: 4500}: 4, {InFlightBytes: 10}: 1} {
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			network.Broker.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
			c := dial(t, network.Options(mqtt.Options{Limits: limits}))
			done := make(chan struct{})
			go func() {
				defer close(done)
				for c.Err() == nil {
					c.Publish("t", false, make([]byte, 1000))
				}
			}()
			for acked := range 3 {
				<-time.After(time.Second)
				if n := len(network.Broker.Published()); n != want+acked {
					t.Errorf("%+v: %d messages after %d PUBACKs, want %d", limits, n, acked, want+acked)
				}
				network.Broker.Send(1, mqtttest.Puback<<4, 2, 0, byte(acked+1))
			}
			testkit.Receive(t, "Publish returns", done)
			wantErr(t, c.Err(), mqtt.ErrTimeout)
		})
	}
}

// ship publishes n messages like the relay: it reconnects after three seconds without the next PUBACK, and resends the
// rest. It returns the number of connections.
func ship(t *testing.T, o mqtt.Options, n int) (connections int) {
	for ; n > 0; connections++ {
		c := dial(t, o)
		inFlight, todo := make(chan mqtt.Delivery, 1024), n
		go func() {
			defer close(inFlight)
			for i := 0; i < todo && c.Err() == nil; i++ {
				inFlight <- c.Publish("t", false, nil)
			}
		}()
		for d := range inFlight {
			select {
			case <-d.Done():
			case <-time.After(3 * time.Second):
			}
			if d.Error() != nil || c.Err() != nil {
				c.Kill()
			} else {
				n--
			}
		}
		c.Close()
	}
	return connections
}

func TestThrottleAdaptsToABrokerThatDiscards(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{100, 20} {
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			network.Broker.OnPublish((&quota{limit: limit}).publish)
			o := network.Options(mqtt.Options{Throttle: &mqtt.Throttle{OnLower: func(n int) { t.Log("lowered to", n) }}})
			if n := ship(t, o, 30*limit); n > 4 {
				t.Errorf("quota of %d: %d connections", limit, n)
			}
			c := dial(t, o)
			if got := c.Limits(); got.Rate > limit || got.Rate < limit/2 || got.InFlight != got.Rate {
				t.Errorf("quota of %d: limits %+v", limit, got)
			}
			c.Close()
			<-time.After(10 * time.Minute)
			if got := c.Limits(); got != (mqtt.Limits{}) {
				t.Errorf("limits %+v have not expired", got)
			}
		})
	}
}

func TestThrottleIgnoresOutagesAndPoisonRecords(t *testing.T) {
	t.Parallel()
	for name, sizes := range map[string][]int{"outage": {1, 1, 1}, "one ignored record": {1}, "large records": {5000, 5000}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				c := dial(t, network.Options(mqtt.Options{Throttle: &mqtt.Throttle{OnLower: func(n int) { t.Errorf("lowered to %d", n) }}}))
				publishAll(t, c, "t", 0, 200)
				network.Stalled.Store(name == "outage")
				network.Broker.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
				for _, size := range sizes {
					c.Publish("t", false, make([]byte, size))
				}
				<-time.After(5 * time.Second)
				c.Kill()
			})
		})
	}
}

func TestSubscriptionsStayWithinCloudLimits(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p, requests := mqtttest.NewProxy(t, b.Addr()), &quota{limit: 5}
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if (packet.Type == mqtttest.Subscribe || packet.Type == mqtttest.Unsubscribe) && (bytes.Count(packet.Raw, []byte("filter/")) > 8 || !requests.allow()) {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	var filters []string
	for n := range 50 {
		filters = append(filters, fmt.Sprint("filter/", n))
	}
	o := mqtt.WithTestTimeouts(mqtt.Options{Broker: p.URL(), ClientID: "s"})
	o.SubscribeRate = 0 // the default is under test
	s, err := mqtt.Subscribe(t.Context(), o, mqtt.Subscription{Filters: filters[:33], QoS0Filters: filters[33:]})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := dial(t, mqtt.Options{Broker: b.URL()})
	for _, f := range filters {
		publishAll(t, c, f, 0, 1)
		if m := receive(t, s); m.Topic != f {
			t.Fatalf("got a message on %s, want %s", m.Topic, f)
		}
	}
	if err := s.Unsubscribe(t.Context(), filters[:33]...); err != nil {
		t.Fatal(err)
	}
	for _, f := range filters[:34] {
		publishAll(t, c, f, 0, 1)
	}
	if m := receive(t, s); m.Topic != filters[33] {
		t.Errorf("got a message on %s after unsubscribing", m.Topic)
	}
}

func TestRefusedQoS0FiltersAreReported(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	p := mqtttest.NewProxy(t, f.Addr())
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if packet.Type == mqtttest.Subscribe && bytes.Contains(packet.Raw, []byte("denied/")) {
			codes := []byte{0x80, 0x80}
			f.Send(1, slices.Concat([]byte{mqtttest.Suback << 4, 4, 0, byte(packet.ID())}, codes)...)
			return mqtttest.Drop
		}
		return mqtttest.Pass
	})
	s := subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{QoS0Filters: []string{"denied/a", "denied/b"}})
	if got := fmt.Sprint(s.Refused()); !strings.Contains(got, `"denied/a"`) || !strings.Contains(got, `"denied/b"`) {
		t.Errorf("Refused = %s", got)
	}
	roundTrip(t, s)
}
