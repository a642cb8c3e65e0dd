package mqtt_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func deviceFilters(n int) (filters []string) {
	for i := range n {
		filters = append(filters, fmt.Sprintf("valves/%d/state", i))
	}
	return filters
}

func TestOnlySessionsThatFitACloudArePacedForIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		filters, rate, pauses int
	}{
		"one group of requests":      {filters: 40},
		"the most that a cloud has":  {filters: 50, pauses: 1},
		"one more":                   {filters: 51},
		"400 devices":                {filters: 400},
		"1,000 devices":              {filters: 1004},
		"more than a broker's queue": {filters: 2000, pauses: 1},
		"a given rate":               {filters: 400, rate: 10, pauses: 4},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				o := network.Options(mqtt.Options{SubscribeRate: c.rate, Throttle: &mqtt.Throttle{}})
				filters := deviceFilters(c.filters)
				paused := time.Duration(c.pauses) * time.Second

				start := time.Now()
				subscribe(t, o, mqtt.Subscription{Filters: filters}).Close()
				wantElapsed(t, start, paused, paused+time.Second/2)

				o.ClientID = "former"
				s, err := mqtt.Subscribe(t.Context(), o, mqtt.Subscription{Optional: true})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()

				start = time.Now()
				if err := s.Unsubscribe(t.Context(), filters...); err != nil {
					t.Fatal(err)
				}
				wantElapsed(t, start, paused, paused+time.Second/2)
			})
		})
	}
}

func TestManyFiltersLeaveRoomOnASlowLink(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		network.Rate, network.Latency, network.NoSendQueue = 2000, 300*time.Millisecond, true
		o := network.Options(mqtt.Options{Throttle: &mqtt.Throttle{}})
		s := subscribe(t, o, mqtt.Subscription{Filters: deviceFilters(1000)})

		resubscribed := make(chan error)
		go func() { resubscribed <- s.Resubscribe(t.Context()) }()
		<-time.After(3 * time.Second)

		start := time.Now()
		if err := s.AwaitPong(t.Context()); err != nil { // a ping that queues behind the requests
			t.Fatal(err)
		}
		wantElapsed(t, start, 0, 2*time.Second)
		if err := <-resubscribed; err != nil {
			t.Fatal(err)
		}
	})
}

// A node that was once started with too many devices removes their filters, although the cloud has never granted them.
func TestThrottleReturnsToThePaceOfACloud(t *testing.T) {
	t.Parallel()
	cloud := mqtttest.NewCloud(t, mqtttest.StartBroker(t).Addr())
	o := mqtt.WithTestTimeouts(mqtt.Options{Broker: cloud.URL(), ClientID: "s", Throttle: &mqtt.Throttle{}})
	o.SubscribeRate = 0 // the default is under test

	unsubscribe := func() error {
		s, err := mqtt.Subscribe(t.Context(), o, mqtt.Subscription{Optional: true})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		return s.Unsubscribe(t.Context(), deviceFilters(56)...)
	}

	testkit.Eventually(t, "the cloud refuses the full rate", func() bool { return unsubscribe() != nil })
	if err := unsubscribe(); err != nil {
		t.Errorf("the next connection failed too: %v; it exceeded %v", err, cloud.Exceeded())
	}
}

func TestPaceOfACloudExpires(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		o := network.Options(mqtt.Options{ClientID: "s", Throttle: &mqtt.Throttle{}})
		sub := mqtt.Subscription{Filters: deviceFilters(400)}

		network.Broker.Suback(0x80)
		if _, err := trySubscribe(t, o, sub); !errors.As(err, new(*mqtt.SubscribeError)) {
			t.Fatalf("got %v, want the refusal", err)
		}
		network.Broker.Suback(1)

		start := time.Now()
		subscribe(t, o, sub).Close()
		wantElapsed(t, start, 9*time.Second, 10*time.Second)

		<-time.After(10 * time.Minute)
		start = time.Now()
		subscribe(t, o, sub).Close()
		wantElapsed(t, start, 0, time.Second/2)
	})
}

// Mosquitto sends its queue a few messages at a time, and drops what does not fit into it.
func TestMoreFiltersWaitForTheRetainedMessagesOfTheFirst(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		o := network.Options(mqtt.Options{Throttle: &mqtt.Throttle{}})
		s := subscribe(t, o, mqtt.Subscription{Filters: deviceFilters(2000), Resume: true})

		for range 10 {
			network.Broker.Send(1, mqtttest.Publish<<4|1, 3, 0, 1, 't') // retained
			receive(t, s).Ack()
			<-time.After(time.Second / 2)
			if s.Answered() {
				t.Fatal("the other filters did not wait")
			}
		}
		testkit.Receive(t, "the last SUBACK", s.Subscribed())
	})
}
