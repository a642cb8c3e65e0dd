package presence

import (
	"errors"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

var stateTopic = record.Topics{}.NodeState("n1")

func query(f *mqtttest.Fake) Query {
	return Query{Self: shipping, Broker: mqtt.Options{Broker: f.URL(), ClientID: "look",
		ConnectTimeout: testkit.Timeout, KeepAlive: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}}
}

// deliver sends a message to the publisher of p at QoS 0.
func deliver(f *mqtttest.Fake, p mqtttest.FakePublish, topic string, retained bool, payload []byte) {
	n := 2 + len(topic) + len(payload)
	head := []byte{mqtttest.Publish << 4, byte(n&127 | 128), byte(n >> 7), 0, byte(len(topic))}
	if retained {
		head[0] |= 1
	}
	f.Send(p.Conn, append(append(head, topic...), payload...)...)
}

// onProbe scripts the broker's reaction to each probe on the state topic. They are numbered from 1.
func onProbe(f *mqtttest.Fake, react func(n int, p mqtttest.FakePublish) mqtttest.Response) {
	n := 0
	f.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if p.Topic != stateTopic {
			return mqtttest.Ack
		}
		n++
		return react(n, p)
	})
}

func read(t *testing.T, q Query) Report {
	t.Helper()
	r, err := Read(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRetainedStateMayArriveAfterTheProbe(t *testing.T) {
	t.Parallel()
	f, ahead := mqtttest.NewFake(t), state(ownDB, "own", 7, 101, false)
	onProbe(f, func(n int, p mqtttest.FakePublish) mqtttest.Response {
		if n == 2 {
			deliver(f, p, stateTopic, true, ahead.Append(nil))
		}
		return mqtttest.Ack
	})
	if r := read(t, query(f)); !errors.Is(shipping.Decide(r).Err, ErrOutdated) {
		t.Errorf("the late state was missed: %+v", r)
	}
}

func TestOwnStateEndsTheReadAtTheFirstEcho(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	onProbe(f, func(_ int, p mqtttest.FakePublish) mqtttest.Response {
		deliver(f, p, stateTopic, true, shipping.Append(nil))
		return mqtttest.Ack
	})
	l := &lookup{Query: query(f)}
	if err := l.run(t.Context()); err != nil || l.waited != 0 || l.Retained == nil {
		t.Errorf("waited %s for %+v, error %v", l.waited, l.Report, err)
	}
}

func TestStartingDatabasesExchangeClaims(t *testing.T) {
	t.Parallel()
	f, other := mqtttest.NewFake(t), state(otherDB, "o", 4, 1, false)
	onProbe(f, func(_ int, p mqtttest.FakePublish) mqtttest.Response {
		if own, _ := ParseProbe([]byte(p.Payload)); own.Claim != nil && own.Claim.DB == ownDB {
			deliver(f, p, stateTopic, false, Probe{ID: "other", Claim: &other.Birth}.Payload())
		}
		return mqtttest.Ack
	})
	q := query(f)
	q.Claim, q.Broker.Prompt = true, true
	if r := read(t, q); !errors.Is(shipping.Decide(r).Err, ErrNameInUse) {
		t.Errorf("%+v", r)
	}
}

func TestLateSubscriptionIsNotABan(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	onProbe(f, func(n int, _ mqtttest.FakePublish) mqtttest.Response {
		if n < 3 {
			return mqtttest.AckAndDiscard
		}
		return mqtttest.Ack
	})
	q := query(f)
	q.Broker.Prompt = true
	if r := read(t, q); !r.ProgressUsable || r.Retained != nil {
		t.Errorf("%+v", r)
	}
}

func TestProgressTopicIsOptional(t *testing.T) {
	t.Parallel()
	for _, deny := range []mqtttest.Response{mqtttest.Close, mqtttest.AckAndDiscard} {
		f := mqtttest.NewFake(t)
		f.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
			if p.Topic != stateTopic {
				return deny
			}
			return mqtttest.Ack
		})
		q := query(f)
		q.Broker.Prompt = true
		if r := read(t, q); r.ProgressUsable {
			t.Errorf("%+v", r)
		}
	}
}

func TestForbiddenStateTopic(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.AckAndDiscard })
	q := query(f)
	q.Broker.PingTimeout = 200 * time.Millisecond
	testkit.Eventually(t, "ErrNotDelivered", func() bool { _, err := Read(t.Context(), q); return errors.Is(err, mqtt.ErrNotDelivered) })
	f.Suback(0x80)
	if _, err := Read(t.Context(), query(f)); !errors.As(err, new(*mqtt.SubscribeError)) {
		t.Errorf("got %v, want a SubscribeError", err)
	}
}

// A retained online state counts only if its node answers the probe.
func TestRetainedOnlineNeedsConfirmation(t *testing.T) {
	t.Parallel()
	for name, live := range map[string]bool{"live": true, "dead": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, other, first := mqtttest.NewFake(t), state(otherDB, "o", 4, 1, true), true
			f.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
				if p.Topic == stateTopic && (first || live) {
					deliver(f, p, stateTopic, first, other.Append(nil))
					first = false
				}
				return mqtttest.Ack
			})
			if r := read(t, query(f)); len(r.States) != 1 || r.States[0].Live != live {
				t.Errorf("%+v", r)
			}
		})
	}
}

func FuzzParseProbe(f *testing.F) {
	f.Add(Probe{ID: "A"}.Payload())
	f.Add(Probe{ID: "A", Claim: &shipping.Birth}.Payload())
	f.Fuzz(func(t *testing.T, payload []byte) {
		p, ok := ParseProbe(payload)
		if !ok || p.Claim == nil {
			return
		}
		p.ID = "A"
		if again, ok := ParseProbe(p.Payload()); !ok || again.Claim == nil || string(again.Payload()) != string(p.Payload()) {
			t.Errorf("%s does not survive a round trip", p.Payload())
		}
	})
}
