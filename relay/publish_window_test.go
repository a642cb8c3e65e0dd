package relay_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/internal/test/mqtttest"
	"postrider/relay"
)

const (
	meteredLink      = 8000 // bytes per second: 64 kbit/s
	meteredRoundTrip = 600 * time.Millisecond
	maxAlarmWait     = 5 * time.Second
)

// newNodeWithSmallBacklog returns a node whose pending records all fit into the window of a new session.
func newNodeWithSmallBacklog(t *testing.T) *node {
	t.Helper()
	n, keys := newNode(t), someRuns(2, 1)
	n.feed(keys, 5, "go")
	n.awaitStatus(keys, "idle")
	return n
}

// uplink is a node behind a simulated link.
type uplink struct {
	*node
	broker *simBroker
	alarms chan struct{} // receives a value for each alarm that reaches the broker
}

func newUplink(t *testing.T, rate int, roundTrip time.Duration) *uplink {
	u := &uplink{broker: &simBroker{rate: rate, roundTrip: roundTrip}, alarms: make(chan struct{}, 100)}
	u.node = newNodeWith(t, func(_ context.Context, s agent.Step) (agent.Effects, error) {
		var want struct{ Events, Size, Messages int }
		err := json.Unmarshal(s.Input.Data, &want)
		event := agent.Event{Type: s.Input.Type, Data: fmt.Appendf(nil, "%q", strings.Repeat("x", want.Size))}
		return agent.Effects{
			Events:   slices.Repeat([]agent.Event{event}, want.Events),
			Messages: slices.Repeat([]agent.Message{{Topic: "lamp"}}, want.Messages),
		}, err
	})

	u.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if strings.Contains(p.Payload, `"overheated"`) {
			u.alarms <- struct{}{}
		}
		return mqtttest.Ack
	})
	return u
}

// connect starts the relay. A real connection would extend the PUBACK timeout for its round trip.
func (u *uplink) connect() {
	u.runRelay(newFakeRelay(u.node, u.broker.dial, relay.Options{AckTimeout: 20 * time.Second}))
}

// emit commits events with size bytes of data, which are spread evenly over runs.
func (u *uplink) emit(runs, events, size int) {
	perStep, keys := min(events/runs, 100), someRuns(1, runs)
	data := fmt.Sprintf(`{"events":%d,"size":%d}`, perStep, size)
	u.submit("worker", "reading", data, slices.Repeat(keys, events/runs/perStep)...)
	u.awaitStatus(keys, "idle")
}

func (u *uplink) raiseAlarm() {
	keys := []runKey{{"tenant0", "alarms"}}
	u.submit("worker", "overheated", `{"events":1}`, keys...)
	u.awaitStatus(keys, "idle")
}

func (u *uplink) awaitAlarm(limit time.Duration) {
	u.t.Helper()
	select {
	case <-u.alarms:
	case <-time.After(limit):
		u.t.Fatalf("the alarm has not reached the broker after %s", limit)
	}
}

func (u *uplink) carried() (bytes int) {
	for _, p := range u.broker.Published() {
		bytes += len(p.Payload)
	}
	return bytes
}

// checkAlarms raises alarms for a minute, some before the previous one has its PUBACK. The link must stay busy.
func (u *uplink) checkAlarms(limit time.Duration) {
	u.t.Helper()
	began, before := time.Now(), u.carried()
	for i := 0; time.Since(began) < time.Minute; i++ {
		<-time.After(time.Duration(i%3) * 1300 * time.Millisecond)
		u.raiseAlarm()
		u.awaitAlarm(limit)
	}

	use := float64(u.carried()-before) / time.Since(began).Seconds() / float64(u.broker.rate)
	if use < 0.9 || u.broker.connections() != 1 {
		u.t.Errorf("%d connections used %.2f of the link, want 1 and at least 0.9", u.broker.connections(), use)
	}
}

func TestAlarmPassesTheBacklogOfOtherRuns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		runs, events, size int
		roundTrip, limit   time.Duration
		online             bool // the backlog arises during the session
	}{
		"one run":           {runs: 1, events: 3000},
		"many runs":         {runs: 100, events: 2000},
		"many new backlogs": {runs: 100, events: 2000, online: true},
		"many short runs":   {runs: 300, events: 300, size: 2000},
		"medium records":    {runs: 1, events: 1000, size: 500},
		"round trip of 2s":  {runs: 1, events: 2000, roundTrip: 2 * time.Second},
		"round trip of 4s":  {runs: 1, events: 2000, roundTrip: 4 * time.Second},
		"records of 4s":     {runs: 2, events: 30, size: 4 * meteredLink, limit: 9 * time.Second},
		"records of 12s":    {runs: 2, events: 12, size: 12 * meteredLink, limit: 25 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				u := newUplink(t, meteredLink, cmp.Or(c.roundTrip, meteredRoundTrip))
				if c.online {
					u.connect()
				}
				u.emit(c.runs, c.events, c.size)
				if !c.online {
					u.connect()
				}
				<-time.After(100 * time.Millisecond)
				u.checkAlarms(cmp.Or(c.limit, maxAlarmWait))
			})
		})
	}
}

func TestAlarmFromAnOutagePassesTheBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUplink(t, meteredLink, meteredRoundTrip)
		u.emit(50, 1000, 0)
		u.raiseAlarm()
		u.connect()
		u.awaitAlarm(maxAlarmWait)
	})
}

func TestWindowForgetsTheRateOfAnIdleLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUplink(t, fastLink, roundTrip)
		u.connect()
		u.emit(1, 500, 500)
		u.awaitShipped()
		<-time.After(2 * time.Second)

		u.broker.locked(func() { u.broker.rate, u.broker.roundTrip = meteredLink, meteredRoundTrip })
		u.emit(1, 1000, 500)
		u.checkAlarms(maxAlarmWait)
	})
}

// Records in flight cannot be recalled, but those that were only read ahead must not delay an alarm.
func TestWindowShrinksWhenABusyLinkSlowsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUplink(t, 2<<20, roundTrip)
		u.emit(10, 5000, 500)
		u.connect()
		for len(u.broker.Published()) < 1500 {
			<-time.After(time.Millisecond)
		}

		u.broker.locked(func() { u.broker.rate = meteredLink })
		<-time.After(2 * time.Second)
		var inFlight time.Duration
		u.broker.locked(func() { inFlight = time.Until(u.broker.conns[0].busyUntil) })

		u.raiseAlarm()
		u.awaitAlarm(inFlight + maxAlarmWait)
		u.checkAlarms(maxAlarmWait)
	})
}

// A read after small messages asks for many records, which may turn out to be events with envelopes.
func TestAlarmPassesEventsThatFollowSmallMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUplink(t, meteredLink, meteredRoundTrip)
		u.submit("worker", "switch", `{"messages":100}`, someRuns(1, 1)...)
		u.emit(1, 1500, 0)
		u.connect()
		<-time.After(100 * time.Millisecond)
		u.checkAlarms(maxAlarmWait)
	})
}

func TestWindowGrowsWithTheRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUplink(t, 4*meteredLink, roundTrip)
		u.emit(1, 1000, 4000)
		u.connect()
		<-time.After(3 * time.Second)

		u.broker.locked(func() { u.broker.roundTrip = 4 * time.Second })
		<-time.After(30 * time.Second)
		u.checkAlarms(maxAlarmWait)
	})
}

func TestWindowOpensOnAFastLink(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{roundTrip, 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			const events, roundTrips = 3000, 8
			u := newUplink(t, fastLink, roundTrip)
			u.emit(1, events, 0)
			u.connect()

			<-time.After(roundTrips * roundTrip)
			if got := len(u.broker.Published()); got < events {
				t.Errorf("%d records arrived in %d round trips of %s, want %d", got, roundTrips, roundTrip, events)
			}
		})
	}
}
