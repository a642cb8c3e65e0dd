package mqtt_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestPersistentSessionGetsMessagesSentWhileOffline(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	if s.SessionPresent() {
		t.Fatal("SessionPresent = true on the first connection, want false")
	}
	s.Close()
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/1", 0, 3000) // more than the buffer holds
	s = subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	if !s.SessionPresent() {
		t.Fatal("the session was not kept")
	}
	for n := range 3000 {
		m := receive(t, s)
		if string(m.Payload) != fmt.Sprint(n) || m.Topic != "t/1" || m.Retained {
			t.Fatalf("got %q, want %d", m.Payload, n)
		}
		m.Ack()
	}
}

func TestUnacknowledgedMessagesAreRedelivered(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	s := subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{})
	c := dial(t, mqtt.Options{Broker: b.URL()})
	publishAll(t, c, "t/1", 0, 10)
	for n := range 10 {
		if m := receive(t, s); n < 4 {
			m.Ack()
			m.Ack() // sends no second PUBACK
		}
	}
	p.Await("4 PUBACKs", func(n mqtttest.Counts) bool { return n.ClientPubacks == 4 })
	roundTrip(t, s)
	p.Cut()
	awaitLost(t, s.Lost())
	wantErr(t, s.Err(), mqtt.ErrPeerClosed)

	s = subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{Resume: true})
	for n := 4; n < 10; n++ {
		m := receive(t, s)
		if string(m.Payload) != fmt.Sprint(n) || !m.Duplicate {
			t.Fatalf("got %q (duplicate %v), want %d again", m.Payload, m.Duplicate, n)
		}
		m.Ack()
	}
	if n := p.Counts().Subscribes; n != 1 {
		t.Fatalf("%d SUBSCRIBEs, Resume should have avoided the second", n)
	}
	publishAll(t, c, "t/1", 10, 11)
	if m := receive(t, s); string(m.Payload) != "10" || m.Duplicate {
		t.Fatalf("got %q, want 10 for the first time", m.Payload)
	}
	if n := p.Counts().ClientPubacks; n > 10 {
		t.Fatalf("%d PUBACKs for 10 messages", n)
	}
}

func TestAcknowledgementsAreSentBeforeClose(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	s := subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{})
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/1", 0, 200)
	for range 200 {
		m := receive(t, s)
		m.Ack()
	}
	s.Close()
	p.Await("200 PUBACKs, then a DISCONNECT", func(n mqtttest.Counts) bool { return n.ClientPubacks == 200 && n.Disconnects == 1 })
}

func TestResumeLeavesAPresentSessionUnchanged(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	subscribed := func(sub mqtt.Subscription) bool {
		before := p.Counts().Subscribes
		subscribe(t, mqtt.Options{Broker: p.URL()}, sub).Close()
		return p.Counts().Subscribes > before
	}
	if !subscribed(mqtt.Subscription{Resume: true}) {
		t.Error("no SUBSCRIBE although there was no session")
	}
	if subscribed(mqtt.Subscription{Resume: true}) {
		t.Error("SUBSCRIBE although the session was kept")
	}
	if !subscribed(mqtt.Subscription{Filters: []string{"t/#", "new/#"}}) {
		t.Error("no SUBSCRIBE although the filters may have changed")
	}
	s := subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{Resume: true})
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "new/1", 0, 1)
	receive(t, s)
}

func TestOnNewSessionRunsBeforeTheSubscription(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	o, failure := mqtt.Options{Broker: p.URL(), ClientID: "s"}, errors.New("not now")
	sub := mqtt.Subscription{Filters: []string{"t/#"}, OnNewSession: func(context.Context) error { return failure }}

	_, err := trySubscribe(t, o, sub)
	wantErr(t, err, failure)
	subscribe(t, o, sub) // the session is present now
	if n := p.Counts().Subscribes; n != 1 {
		t.Errorf("got %d SUBSCRIBEs, want only that of the second connection", n)
	}
}

func TestRefusedSubscriptionIsAnError(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	for code, want := range map[byte]byte{0x80: 0x80, 0: 0, 0x87: 0x80} { // 0x87 is a code of MQTT 5
		f.Suback(code)
		_, err := trySubscribe(t, mqtt.Options{Broker: f.URL(), ClientID: "s"}, mqtt.Subscription{Filters: []string{"a/#", "b/#"}})
		var refused *mqtt.SubscribeError
		if !errors.As(err, &refused) || refused.Code != want {
			t.Errorf("SUBACK code 0x%02x: %v", code, err)
		}
	}
}

func TestQoS0MessagesAreNotKept(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	o := mqtt.Options{Broker: b.URL()}
	c := dial(t, o)
	<-c.Publish("now/state", true, []byte("up")).Done()
	sub := mqtt.Subscription{Filters: []string{"t/#"}, QoS0Filters: []string{"now/#"}}
	for range 2 {
		s := subscribe(t, o, sub)
		if m := receive(t, s); m.Topic != "now/state" || !m.Retained {
			t.Fatalf("got a message on %s, want the retained message on now/state", m.Topic)
		}
		publishAll(t, c, "now/1", 0, 1)
		if m := receive(t, s); m.Topic != "now/1" {
			t.Fatalf("got a message on %s, want now/1", m.Topic)
		}
		s.Close()
		publishAll(t, c, "now/1", 0, 10)
		publishAll(t, c, "t/1", 0, 1)
		s = subscribe(t, o, mqtt.Subscription{Filters: sub.Filters, Resume: true})
		m := receive(t, s)
		if m.Topic != "t/1" {
			t.Errorf("a QoS 0 message on %s was queued while offline", m.Topic)
		}
		m.Ack()
		s.Close()
	}
}

func TestQoS0FiltersMayBeRefused(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	f.Suback(1)
	s := subscribe(t, mqtt.Options{Broker: f.URL()}, mqtt.Subscription{})
	s.Close()
	f.Suback(0x80)
	p := mqtttest.NewProxy(t, f.Addr())
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if packet.Type == mqtttest.Subscribe && !bytes.Contains(packet.Raw, []byte("now/")) {
			f.Suback(1)
		} else if packet.Type == mqtttest.Suback {
			f.Suback(0x80)
		}
		return mqtttest.Pass
	})
	s = subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{QoS0Filters: []string{"now/#"}})
	p.Await("both SUBACKs", func(n mqtttest.Counts) bool { return n.Subacks == 2 })
	roundTrip(t, s)
	if err := s.Err(); err != nil {
		t.Error(err)
	}
}

func TestPublishQoS0NeedsNoPacketID(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{Filters: []string{"t/#"}})
	for n := range 100 {
		if err := s.PublishQoS0("t/1", fmt.Append(nil, n)); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 100 {
		if m := receive(t, s); string(m.Payload) != fmt.Sprint(n) {
			t.Fatalf("got %s, want %d", m.Payload, n)
		}
	}
}

// Queued messages arrive before the SUBACK, and the caller cannot consume them until Subscribe returns. If they exceed the
// buffer, a Subscribe that waited for the SUBACK would never receive it.
func TestSubscribeReturnsWhenTheBacklogFillsTheBuffer(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{}).Close()
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/1", 0, 500)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{Buffer: 4})
	for n := range 500 {
		m := receive(t, s)
		if string(m.Payload) != fmt.Sprint(n) {
			t.Fatalf("got %q, want %d", m.Payload, n)
		}
		m.Ack()
	}
}

func TestCloseDoesNotHangWhenTheConsumerHasStopped(t *testing.T) {
	t.Parallel()
	for what, end := range map[string]func(*mqtt.Subscriber){"Close": (*mqtt.Subscriber).Close, "Kill": (*mqtt.Subscriber).Kill} {
		t.Run(what, func(t *testing.T) {
			b := mqtttest.StartBroker(t)
			s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{Buffer: 1})
			publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/1", 0, 5000)
			m := receive(t, s)
			mustReturn(t, what, func() { end(s) })
			m.Ack() // too late, and harmless
		})
	}
}

func TestSubscriberNoticesALostBroker(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	b.Down()
	awaitLost(t, s.Lost())
	wantErr(t, s.Err(), mqtt.ErrPeerClosed)
	if err := b.Up(); err != nil {
		t.Fatal(err)
	}
	if s = subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{}); !s.SessionPresent() {
		t.Fatal("the session was not kept")
	}
}

func TestRetainedMessagesAreMarked(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	if err := outcome(t, dial(t, mqtt.Options{Broker: b.URL()}).Publish("t/state", true, []byte("on"))); err != nil {
		t.Fatal(err)
	}
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	if m := receive(t, s); !m.Retained || string(m.Payload) != "on" {
		t.Fatalf("got %q, retained %v", m.Payload, m.Retained)
	}
}

// A removed filter delivers no more messages, even if the UNSUBSCRIBE has the same packet ID as an unacknowledged message.
func TestUnsubscribe(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{Filters: []string{"t/#", "u/#"}})
	c := dial(t, mqtt.Options{Broker: b.URL()})
	publishAll(t, c, "t/1", 0, 100)
	var waiting []mqtt.Message // packet IDs 1 to 100
	for range 100 {
		waiting = append(waiting, receive(t, s))
	}
	if err := s.Unsubscribe(t.Context()); err != nil {
		t.Error(err)
	}
	if err := s.Unsubscribe(t.Context(), "u/#", "none"); err != nil {
		t.Fatal(err)
	}
	for _, m := range waiting {
		m.Ack()
	}
	publishAll(t, c, "u/1", 100, 110)
	publishAll(t, c, "t/1", 110, 111)
	if m := receive(t, s); m.Topic != "t/1" {
		t.Errorf("got a message on %s", m.Topic)
	}
	s.Close()
	// The filter is also gone from the persistent session.
	publishAll(t, c, "u/1", 111, 112)
	publishAll(t, c, "t/1", 112, 113)
	s = subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{Resume: true})
	for _, want := range []string{"110", "112"} {
		if m := receive(t, s); string(m.Payload) != want {
			t.Errorf("got %s on %s, want %s", m.Payload, m.Topic, want)
		}
	}
}

// Subscribe returns early because the buffer is full, and the connection ends before the SUBACK arrives.
func TestSubscriptionIsConfirmed(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	s := subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{})
	if !s.Answered() {
		t.Error("a subscription with its SUBACK is not confirmed")
	}
	s.Close()
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/1", 0, 100)
	s = subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{Buffer: 4})
	if s.Answered() {
		t.Error("confirmed before the SUBACK, which is queued behind unread messages")
	}
	p.Cut()
	// The client does not read while its buffer is full, so only a write shows the loss.
	testkit.Eventually(t, "the connection is lost", func() bool { s.Ping(); return s.Err() != nil })
	for len(s.C()) > 0 {
		<-s.C()
	}
	if s.Answered() {
		t.Error("confirmed without its SUBACK")
	}
	s = subscribe(t, mqtt.Options{Broker: p.URL()}, mqtt.Subscription{Resume: true})
	if s.Answered() {
		t.Error("a present session counts as proof of its filters")
	}
}
