package mqtt_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// inBubble runs test on a fake clock and an in-memory network.
func inBubble(t *testing.T, test func(*testing.T, *mqtt.FakeNetwork)) {
	synctest.Test(t, func(t *testing.T) { test(t, mqtt.NewFakeNetwork(t)) })
}

// wantElapsed checks the time since start on the fake clock.
func wantElapsed(t *testing.T, start time.Time, least, most time.Duration) {
	t.Helper()
	if took := time.Since(start); took < least || took > most {
		t.Errorf("took %s, want %s to %s", took, least, most)
	}
}

func TestSilentBrokerIsNoticedWithinConnectTimeout(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"tcp", "tls", "ws", "wss"} {
		t.Run(scheme, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				network.Stalled.Store(true)
				start := time.Now()
				_, err := tryDial(t, network.Options(mqtt.Options{Broker: scheme + "://127.0.0.1", ClientID: "c", ConnectTimeout: time.Second}))
				wantErr(t, err, mqtt.ErrTimeout)
				wantElapsed(t, start, time.Second, time.Second)
			})
		})
	}
}

func TestDialEndsWithItsContext(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"tcp", "tls", "ws", "wss"} {
		t.Run(scheme, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				network.Stalled.Store(true)
				ctx, cancel := context.WithCancelCause(t.Context())
				start, cause := time.Now(), errors.New("interrupted")
				time.AfterFunc(time.Second, func() { cancel(cause) })
				_, err := mqtt.Dial(ctx, network.Options(mqtt.Options{Broker: scheme + "://127.0.0.1", ClientID: "c"}))
				wantErr(t, err, cause)
				wantElapsed(t, start, time.Second, time.Second)
			})
		})
	}
}

func TestIdleStalledPeerIsNoticedByPing(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		c := dial(t, network.Options(mqtt.Options{KeepAlive: time.Second, PingTimeout: 2 * time.Second}))
		testkit.Eventually(t, "five pings", func() bool { return network.Pings.Load() >= 5 })
		if err := c.Err(); err != nil {
			t.Fatal(err)
		}
		network.Stalled.Store(true)
		start := time.Now()
		awaitLost(t, c.Lost())
		wantErr(t, c.Err(), mqtt.ErrTimeout)
		wantElapsed(t, start, 1900*time.Millisecond, 3500*time.Millisecond)
	})
}

func TestStalledPeerIsNoticedByWrite(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		c := dial(t, network.Options(mqtt.Options{WriteTimeout: 400 * time.Millisecond}))
		network.Stalled.Store(true)
		start := time.Now()
		var last mqtt.Delivery
		for c.Err() == nil {
			last = c.Publish("t", false, make([]byte, 64<<10))
		}
		wantErr(t, outcome(t, last), mqtt.ErrTimeout)
		wantElapsed(t, start, 400*time.Millisecond, 500*time.Millisecond)
	})
}

// The link never stops, but each message takes longer than every timeout, and so does the data queued before a ping.
func TestSlowLinkDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	for name, unknown := range map[string]bool{"send queue known": false, "send queue unknown": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
				network.Rate, network.NoSendQueue = 400<<10, unknown
				c := dial(t, network.Options(mqtt.Options{KeepAlive: 100 * time.Millisecond, PingTimeout: 100 * time.Millisecond, WriteTimeout: time.Second}))
				var all []mqtt.Delivery
				for range 4 {
					all = append(all, c.Publish("t", false, make([]byte, 500<<10)))
				}
				for _, d := range all {
					if err := outcome(t, d); err != nil {
						t.Fatal(err)
					}
				}
				if network.Pings.Load() == 0 {
					t.Fatal("no ping was sent, so the ping timeout was not tested")
				}
			})
		})
	}
}

func TestCloseIsBoundedOnAStalledLink(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		c := dial(t, network.Options(mqtt.Options{WriteTimeout: time.Minute}))
		network.Stalled.Store(true)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for c.Err() == nil {
				c.Publish("t", false, make([]byte, 256<<10))
			}
		}()
		<-time.After(time.Second) // all buffers are full and Publish is blocked
		start := time.Now()
		c.Close()
		testkit.Receive(t, "Publish returns", done)
		wantElapsed(t, start, 0, 500*time.Millisecond)
	})
}

func TestSlowConsumerKeepsItsConnection(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		o := network.Options(mqtt.Options{KeepAlive: 100 * time.Millisecond, PingTimeout: time.Second})
		s := subscribe(t, o, mqtt.Subscription{Buffer: 1})
		for n := range 3000 {
			body := fmt.Append([]byte{0, 3, 't', '/', '1', byte((n + 1) >> 8), byte(n + 1)}, n)
			network.Broker.Send(1, append([]byte{mqtttest.Publish<<4 | 2, byte(len(body))}, body...)...)
		}
		testkit.Eventually(t, "20 pings while the consumer is not reading", func() bool { return network.Pings.Load() >= 20 })
		for n := range 3000 {
			if m := receive(t, s); string(m.Payload) != fmt.Sprint(n) {
				t.Fatalf("got %q, want %d", m.Payload, n)
			}
		}
	})
}

// The wait for the UNSUBACK ends with the caller's context or with the connection.
func TestUnsubscribeWithoutAnswer(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		s := subscribe(t, network.Options(mqtt.Options{}), mqtt.Subscription{})
		network.Stalled.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, s.Unsubscribe(ctx, "t/#"), context.DeadlineExceeded)
		time.AfterFunc(time.Second, network.Broker.Cut)
		wantErr(t, s.Unsubscribe(t.Context(), "t/#"), mqtt.ErrPeerClosed) // lost during the call
		wantErr(t, s.Unsubscribe(t.Context(), "t/#"), mqtt.ErrPeerClosed) // lost before the call
	})
}
