package mqtt_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

// TestMain checks that no goroutine is left after a lost connection, a failed Dial, a Close or a Kill.
func TestMain(m *testing.M) { leaktest.Main(m) }

func tryDial(t testing.TB, o mqtt.Options) (*mqtt.Client, error) {
	return mqtt.Dial(t.Context(), mqtt.WithTestTimeouts(o))
}

func trySubscribe(t testing.TB, o mqtt.Options, sub mqtt.Subscription) (*mqtt.Subscriber, error) {
	return mqtt.Subscribe(t.Context(), mqtt.WithTestTimeouts(o), sub)
}

func dial(t testing.TB, o mqtt.Options) *mqtt.Client {
	t.Helper()
	if o.ClientID == "" {
		o.ClientID = "publisher"
	}
	c, err := tryDial(t, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func subscribe(t testing.TB, o mqtt.Options, sub mqtt.Subscription) *mqtt.Subscriber {
	t.Helper()
	if o.ClientID == "" {
		o.ClientID = "subscriber"
	}
	if sub.Filters == nil {
		sub.Filters = []string{"t/#"}
	}
	s, err := trySubscribe(t, o, sub)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

// outcome waits for a delivery and returns its error.
func outcome(t testing.TB, d mqtt.Delivery) error {
	t.Helper()
	testkit.Receive(t, "the delivery completes", d.Done())
	return d.Error()
}

func publishAll(t testing.TB, c *mqtt.Client, topic string, from, to int) {
	t.Helper()
	var all []mqtt.Delivery
	for n := from; n < to; n++ {
		all = append(all, c.Publish(topic, false, fmt.Append(nil, n)))
	}
	for _, d := range all {
		if err := outcome(t, d); err != nil {
			t.Fatal(err)
		}
	}
}

// receive returns the next message, and fails the test if none arrives.
func receive(t testing.TB, s *mqtt.Subscriber) mqtt.Message {
	t.Helper()
	select {
	case m := <-s.C():
		return m
	case <-s.Lost():
		t.Fatalf("connection lost: %v", s.Err())
	case <-time.After(testkit.Timeout):
		t.Fatal("no message")
	}
	return mqtt.Message{}
}

func awaitLost(t testing.TB, lost <-chan struct{}) {
	t.Helper()
	testkit.Receive(t, "the connection is lost", lost)
}

// roundTrip returns when the broker has processed everything that s has sent.
func roundTrip(t testing.TB, s *mqtt.Subscriber) {
	t.Helper()
	if err := s.Unsubscribe(t.Context(), "none"); err != nil {
		t.Fatal(err)
	}
}

// mustReturn fails the test if call hangs.
func mustReturn(t testing.TB, what string, call func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); call() }()
	testkit.Receive(t, what, done)
}

func wantErr(t testing.TB, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("error %v, want %v", err, want)
	}
}
