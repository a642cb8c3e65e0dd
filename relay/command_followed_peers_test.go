package relay

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
)

func TestFirstCommandWaitsForTheStateOfItsReceiver(t *testing.T) {
	t.Parallel()
	state := control.Birth{Node: "peer", Instance: "i", Epoch: 1, DB: record.DatabaseID("peer")}
	for name, c := range map[string]struct {
		broker func(*Receiver)
		forms  string
		wait   time.Duration
	}{
		"retained state": {forms: "named", broker: func(v *Receiver) {
			new(inboundBatch).add(v, mqtt.Message{Topic: record.Topics{}.NodeState("peer"), Payload: state.Append(nil)})
		}},
		"no state":      {func(v *Receiver) { v.exchange.statesSubscribed([]string{"peer"}, false) }, "named legacy", retainedDelay},
		"no connection": {func(*Receiver) {}, "named legacy", accessTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, v := choosingRelay(false, allowed, allowed)
				go func() {
					<-v.control.changed
					synctest.Wait()
					c.broker(v)
				}()

				command := &record.Record{Kind: record.Command, Node: "me", ToNode: "peer"}
				start := time.Now()
				for range 2 { // only the first waits
					got := formNames(r.commands.messages(t.Context(), command, 0, nil))
					if got != c.forms || time.Since(start) != c.wait {
						t.Errorf("got %q after %s, want %q after %s", got, time.Since(start), c.forms, c.wait)
					}
				}
			})
		})
	}
}

func TestUnusedPeersExpire(t *testing.T) {
	t.Parallel()
	_, v := choosingRelay(false, allowed, allowed)
	v.exchange.follow("once")
	v.exchange.follow("again")
	v.exchange.followed.expire()
	v.exchange.follow("again")
	if got := slices.Collect(maps.Keys(v.exchange.followed.expire())); !slices.Equal(got, []string{"again"}) {
		t.Errorf("the followed peers are %q", got)
	}
}
