package relay

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/outbox"
)

// idleReceiver returns the receiver of a node "me" that never connects.
func idleReceiver() *Receiver {
	return NewReceiver(outbox.New(nil, "me"), &ingress.Ingress{Node: "me"}, mqtt.Options{}, nil, ReceiverOptions{})
}

func TestFirstCommandWaitsForTheReceiver(t *testing.T) {
	t.Parallel()
	for subscribesAfter, want := range map[time.Duration]time.Duration{time.Second - 1: time.Second, time.Hour: maxCommandWait} {
		synctest.Test(t, func(t *testing.T) {
			v := idleReceiver()
			v.conn.Store(new(mqtt.Subscriber))
			defer time.AfterFunc(subscribesAfter, func() { v.subscribed.Store(true) }).Stop()

			s, start := session{r: New(v.box, record.Topics{}, nil, Options{Receiver: v})}, time.Now()
			for range 2 { // only the first waits
				s.awaitReceiver(t.Context(), &outbox.Item{Kind: record.Command})
				if got := time.Since(start); got != want {
					t.Errorf("waited %s, want %s", got, want)
				}
			}
		})
	}
}

func TestUnusedPeersExpire(t *testing.T) {
	t.Parallel()
	x := idleReceiver().exchange
	x.follow("once")
	x.follow("again")
	x.followed.expire()
	x.follow("again")
	if got := slices.Collect(maps.Keys(x.followed.expire())); !slices.Equal(got, []string{"again"}) {
		t.Errorf("the followed peers are %q", got)
	}
}
