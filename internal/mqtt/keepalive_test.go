package mqtt_test

import (
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

func TestIdleConnectionSleepsBetweenPings(t *testing.T) {
	t.Parallel()
	for keepAlive, pings := range map[time.Duration]int64{0: 4, time.Minute: 2} {
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			c := dial(t, network.Options(mqtt.Options{KeepAlive: keepAlive}))
			<-time.After(10 * time.Second)
			publishAll(t, c, "t", 0, 1)
			checks := network.QueueReads.Load()
			<-time.After(125 * time.Second)
			if got := network.Pings.Load(); got != pings || c.Err() != nil {
				t.Errorf("keep-alive %s: %d pings, want %d; error %v", keepAlive, got, pings, c.Err())
			}
			if got := network.QueueReads.Load() - checks; got > 2*pings+1 {
				t.Errorf("keep-alive %s: the pinger woke %d times for %d pings", keepAlive, got, pings)
			}
		})
	}
}

func TestDeadIdleConnectionIsNoticedAfterTheKeepAlive(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		c := dial(t, network.Options(mqtt.Options{}))
		network.Stalled.Store(true)
		start := time.Now()
		<-time.After(29 * time.Second)
		awaitLost(t, c.Lost())
		wantErr(t, c.Err(), mqtt.ErrTimeout)
		wantElapsed(t, start, 31*time.Second, 33*time.Second)
	})
}

// Each case starts on a connection that has been idle for a while, and the link fails during it.
func TestKeepAliveDoesNotDelayDetectionWhileMessagesAreInFlight(t *testing.T) {
	t.Parallel()
	message := []byte{mqtttest.Publish<<4 | 2, 8, 0, 3, 't', '/', '1', 0, 1, 'x'}
	for name, begin := range map[string]func(*testing.T, *mqtt.FakeNetwork, mqtt.Options) <-chan struct{}{
		"publish": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			c := dial(t, o)
			time.AfterFunc(20*time.Second, func() { network.Stalled.Store(true); c.Publish("t", false, nil) })
			return c.Lost()
		},
		"publish with a later one acknowledged": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			c := dial(t, o)
			network.Broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
				return map[string]mqtttest.Response{"ignored": mqtttest.Ignore, "t": mqtttest.Ack}[p.Topic]
			})
			time.AfterFunc(19*time.Second, func() { c.Publish("ignored", false, nil); c.Publish("t", false, nil) })
			time.AfterFunc(20*time.Second, func() { network.Stalled.Store(true) })
			return c.Lost()
		},
		"publish at QoS 0": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			s := subscribe(t, o, mqtt.Subscription{})
			time.AfterFunc(20*time.Second, func() { network.Stalled.Store(true); _ = s.PublishQoS0("x", nil) })
			return s.Lost()
		},
		"acknowledgement": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			s := subscribe(t, o, mqtt.Subscription{})
			time.AfterFunc(20*time.Second, func() { network.Broker.Send(1, message...); (<-s.C()).Ack() })
			time.AfterFunc(20100*time.Millisecond, func() { network.Stalled.Store(true) })
			return s.Lost()
		},
		"half of a message": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			s := subscribe(t, o, mqtt.Subscription{})
			time.AfterFunc(20*time.Second, func() { network.Broker.Send(1, message[:6]...) })
			time.AfterFunc(20100*time.Millisecond, func() { network.Stalled.Store(true) })
			return s.Lost()
		},
		"request to verify": func(t *testing.T, network *mqtt.FakeNetwork, o mqtt.Options) <-chan struct{} {
			s := subscribe(t, o, mqtt.Subscription{})
			time.AfterFunc(20*time.Second, func() { network.Stalled.Store(true); s.Ping() })
			return s.Lost()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				lost := begin(t, network, network.Options(mqtt.Options{KeepAlive: time.Hour}))
				<-time.After(20 * time.Second)
				start := time.Now()
				awaitLost(t, lost)
				wantElapsed(t, start, 2*time.Second, 8*time.Second)
			})
		})
	}
}
