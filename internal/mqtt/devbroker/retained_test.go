package devbroker_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/testkit"
)

// A wildcard subscription gets the retained message while other clients replace it. Without the lock in sessions, this
// test fails under the race detector.
func TestSubscribeWhileRetainedMessagesChange(t *testing.T) {
	t.Parallel()
	const topic, payload = "t/state", "retained"
	for name, replace := range map[string]func(c *mqtt.Client){
		"by a publish": func(c *mqtt.Client) {
			for range 10 {
				c.Publish(topic, true, []byte(payload))
			}
			c.Close()
		},
		"by a will": (*mqtt.Client).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := start(t)
			testkit.Receive(t, "the PUBACK", dial(t, mqtt.Options{Broker: b.URL(), ClientID: "first"}).Publish(topic, true, []byte(payload)).Done())

			ctx, cancel := context.WithCancel(t.Context())
			var writers sync.WaitGroup
			defer writers.Wait()
			defer cancel()
			for i := range 4 {
				o := withTestTimeouts(mqtt.Options{Broker: b.URL(), ClientID: fmt.Sprint("writer-", i),
					Will: &mqtt.Will{Topic: topic, Payload: []byte(payload), Retain: true}})
				writers.Go(func() {
					for n := 0; n < 100 && ctx.Err() == nil; n++ {
						if c, err := mqtt.Dial(ctx, o); err == nil {
							replace(c)
						}
					}
				})
			}
			for i := range 20 {
				s := subscribe(t, b.URL(), fmt.Sprint("reader-", i))
				m := receive(t, s)
				for !m.Retained {
					m = receive(t, s)
				}
				if string(m.Payload) != payload {
					t.Fatalf("subscriber %d got %q", i, m.Payload)
				}
				s.Kill()
			}
		})
	}
}
