package fold

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestHealthOfASubscriber(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	f := openNew(t, Options{})
	o := subscriberOptions(b.URL())
	o.MinBackoff, o.MaxBackoff = time.Millisecond, 20*time.Millisecond
	s, err := NewSubscriber(f, o)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Health(); err == nil {
		t.Error("Health returned no error before Run")
	}
	runSubscriber(t, s)
	expect := func(what string, ok func(degraded string) bool) {
		t.Helper()
		testkit.Eventually(t, what, func() bool {
			degraded, err := s.Health()
			return err == nil && ok(degraded)
		})
	}
	fine := func(degraded string) bool { return degraded == "" }
	expect("subscribed", fine)
	before := s.health.loop.Last()
	testkit.Eventually(t, "an idle subscriber records a heartbeat", func() bool { return s.health.loop.Last() != before })
	b.Down()
	expect("not subscribed", func(degraded string) bool {
		return strings.HasPrefix(degraded, "not subscribed since 20") && strings.Contains(degraded, "; next retry at 20") && !strings.Contains(degraded, "\n")
	})
	if err := b.Up(); err != nil {
		t.Fatal(err)
	}
	expect("subscribed again", fine)
	if err := f.Health(t.Context()); err != nil {
		t.Errorf("the fold's database: %v", err)
	}
}

// The fold monitors no node before it has subscribed to their heads and states.
func TestSubscriberIsDegradedUntilAllSubscriptionsAreAnswered(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())
	s, err := NewSubscriber(openNew(t, Options{}), subscriberOptions(proxy.URL()))
	if err != nil {
		t.Fatal(err)
	}
	s.sub.Buffer = 1 // once it is full, the session starts without the SUBACK
	runSubscriber(t, s)
	testkit.Eventually(t, "the fold is healthy", func() bool { trouble, err := s.Health(); return trouble == "" && err == nil })

	var withheld atomic.Bool
	proxy.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Subscribe {
			withheld.Store(true)
			return mqtttest.Drop
		}
		return mqtttest.Pass
	})
	proxy.Cut()
	testkit.Eventually(t, "the fold subscribes again", withheld.Load)
	publishRecords(t, b, events(5)...)
	testkit.Eventually(t, "the fold resumes its session", func() bool {
		subscribing := withheld.Load()
		s.health.mu.Lock()
		defer s.health.mu.Unlock()
		return subscribing && s.health.up
	})
	if trouble, err := s.Health(); trouble != "not subscribed to all topics yet" || err != nil {
		t.Errorf("Health = %q, %v", trouble, err)
	}
}

func TestHealthDistinguishesAStallFromAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := Subscriber{fold: &Fold{store: &sqlite.Store{}}, lag: newLagMeter(nil, nil)}
		s.health.loop.Beat()
		if degraded, err := s.Health(); err != nil || degraded != "not subscribed yet" {
			t.Errorf("%q, %v", degraded, err)
		}
		for range 3 {
			<-time.After(30 * time.Second) // synctest's fake time
			s.health.loop.Beat()
			s.health.disconnected(mqtt.ErrUnreachable, false, 30*time.Second)
		}
		want := "not subscribed since 2000-01-01T00:00:30Z: broker unreachable; next retry at 2000-01-01T00:02:00Z"
		if degraded, err := s.Health(); err != nil || degraded != want {
			t.Errorf("%q, %v", degraded, err)
		}
		s.health.connected(func() string { return "" })
		<-time.After(retry.StallTimeout) // synctest's fake time
		if degraded, err := s.Health(); err != nil || degraded != "" {
			t.Errorf("%q, %v", degraded, err)
		}
		s.health.disconnected(errors.New("later"), false, 0)
		if degraded, _ := s.Health(); !strings.HasPrefix(degraded, "not subscribed since 2000-01-01T00:02:30Z: later") {
			t.Errorf("%q", degraded)
		}
		<-time.After(time.Second) // synctest's fake time
		if _, err := s.Health(); err == nil || err.Error() != "the fold has been stalled for 1m1s" {
			t.Errorf("%v", err)
		}
		if s.CheckProgress() == nil {
			t.Error("CheckProgress does not notice the stall")
		}
	})
}
