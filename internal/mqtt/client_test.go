package mqtt_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

func TestDeliveryNeedsPuback(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	c := dial(t, mqtt.Options{Broker: p.URL()})
	if err := outcome(t, c.Publish("t/1", false, []byte("acknowledged"))); err != nil {
		t.Fatal(err)
	}
	p.DropPubacks(-1)
	var pending []mqtt.Delivery
	for range 100 {
		pending = append(pending, c.Publish("t/1", false, []byte("PUBACK dropped")))
	}
	p.Await("100 PUBACKs dropped", func(n mqtttest.Counts) bool { return n.DroppedPubacks == 100 })
	for _, d := range pending {
		wantErr(t, d.Error(), mqtt.ErrInFlight)
	}
	p.Cut()
	for _, d := range pending {
		wantErr(t, outcome(t, d), mqtt.ErrPeerClosed)
	}
	awaitLost(t, c.Lost())
	wantErr(t, c.Err(), mqtt.ErrPeerClosed)
}

func TestOnlyThePubackOfItsOwnMessageCompletesADelivery(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	c := dial(t, mqtt.Options{Broker: p.URL()})
	p.DropPubacks(1)
	first, second := c.Publish("t/1", false, nil), c.Publish("t/1", false, nil)
	if err := outcome(t, second); err != nil {
		t.Fatal(err)
	}
	wantErr(t, first.Error(), mqtt.ErrInFlight)
	c.Kill()
	wantErr(t, outcome(t, first), mqtt.ErrClosed)
}

func TestCloseFailsDeliveriesInFlight(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	c := dial(t, mqtt.Options{Broker: p.URL()})
	p.DropPubacks(-1)
	d := c.Publish("t/1", false, nil)
	c.Close()
	wantErr(t, outcome(t, d), mqtt.ErrClosed)
	wantErr(t, outcome(t, c.Publish("t/1", false, nil)), mqtt.ErrClosed)
	wantErr(t, c.Err(), mqtt.ErrClosed)
	c.Close()
	c.Kill()
}

func TestPublishAfterTheLossFailsAtOnce(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.StartBroker(t).Addr())
	c := dial(t, mqtt.Options{Broker: p.URL()})
	p.Cut()
	awaitLost(t, c.Lost())
	d := c.Publish("t/1", false, nil)
	select {
	case <-d.Done():
		wantErr(t, d.Error(), mqtt.ErrPeerClosed)
	default:
		t.Fatal("the delivery is still in flight, want it to fail at once")
	}
}

func TestTooManyInFlight(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	c := dial(t, mqtt.Options{Broker: f.URL()})
	var last mqtt.Delivery
	for range 65535 {
		last = c.Publish("t", false, nil)
	}
	wantErr(t, last.Error(), mqtt.ErrInFlight)
	wantErr(t, outcome(t, c.Publish("t", false, nil)), mqtt.ErrNoPacketID)
	select {
	case <-c.Lost():
		t.Fatalf("lost: %v", c.Err())
	default:
	}
}

func TestDialDistinguishesRefusals(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	for _, code := range []int{1, 2, 3, 4, 5, 7, 0x87} { // MQTT 3.1.1 does not define the last two; paho treats them as success
		tried := 0
		f.OnConnect(func(int) int { tried++; return code })
		_, err := tryDial(t, mqtt.Options{Broker: f.URL(), ClientID: "c"})
		var refused *mqtt.RefusedError
		if !errors.As(err, &refused) || int(refused.Code) != code {
			t.Errorf("CONNACK code %d: %v", code, err)
		}
		if tried != 1 { // a broker may lock out a client that sends a wrong password twice
			t.Errorf("CONNACK code %d: %d connection attempts, want 1", code, tried)
		}
	}
	f.Refuse(true)
	_, err := tryDial(t, mqtt.Options{Broker: f.URL(), ClientID: "c"})
	wantErr(t, err, mqtt.ErrUnreachable)
	wantErr(t, err, syscall.ECONNREFUSED)
}

func TestDialNoticesAPeerThatDisconnects(t *testing.T) {
	t.Parallel()
	p := mqtttest.NewProxy(t, mqtttest.NewFake(t).Addr())
	p.SetTarget(mqtttest.Port(t)) // the proxy accepts, then disconnects because its target is unreachable
	_, err := tryDial(t, mqtt.Options{Broker: p.URL(), ClientID: "c"})
	wantErr(t, err, mqtt.ErrPeerClosed)
}

func TestErrDistinguishesPeerCloseFromTimeout(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Close })
	c := dial(t, mqtt.Options{Broker: f.URL()})
	wantErr(t, outcome(t, c.Publish("t", false, nil)), mqtt.ErrPeerClosed)
	wantErr(t, c.Err(), mqtt.ErrPeerClosed)

	f.IgnorePings(true)
	c = dial(t, mqtt.Options{Broker: f.URL(), KeepAlive: 50 * time.Millisecond, PingTimeout: 100 * time.Millisecond})
	awaitLost(t, c.Lost())
	wantErr(t, c.Err(), mqtt.ErrTimeout)
	if errors.Is(c.Err(), mqtt.ErrPeerClosed) {
		t.Fatalf("a timeout must not match ErrPeerClosed: %v", c.Err())
	}
}

func TestInvalidPacketFromTheBrokerClosesTheConnection(t *testing.T) {
	t.Parallel()
	f := mqtttest.NewFake(t)
	f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
	c := dial(t, mqtt.Options{Broker: f.URL()})
	d := c.Publish("t", false, nil)
	f.Send(1, 0x00, 0x00) // invalid packet type
	awaitLost(t, c.Lost())
	err := outcome(t, d)
	if err == nil || errors.Is(err, mqtt.ErrPeerClosed) || errors.Is(err, mqtt.ErrTimeout) || !strings.Contains(err.Error(), "MQTT protocol error") {
		t.Fatalf("error %v", err)
	}
}

func TestCloseWithholdsTheWillAndKillDoesNot(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	o := mqtt.Options{Broker: b.URL(), ClientID: "mortal", Will: &mqtt.Will{Topic: "t/will", Payload: []byte("gone"), Retain: true}}

	dial(t, o).Close()
	publishAll(t, dial(t, mqtt.Options{Broker: b.URL()}), "t/after-close", 0, 1)
	if m := receive(t, s); m.Topic != "t/after-close" {
		t.Fatalf("got %q after Close", m.Topic)
	}
	dial(t, o).Kill()
	if m := receive(t, s); m.Topic != "t/will" || string(m.Payload) != "gone" {
		t.Fatalf("got %q after Kill", m.Topic)
	}
}

func TestCloseSendsWhatWasPublished(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	s := subscribe(t, mqtt.Options{Broker: b.URL()}, mqtt.Subscription{})
	c := dial(t, mqtt.Options{Broker: p.URL()})
	for n := range 500 {
		c.Publish("t/1", false, fmt.Append(nil, n))
	}
	c.Close()
	for n := range 500 {
		if m := receive(t, s); string(m.Payload) != fmt.Sprint(n) {
			t.Fatalf("got %s, want %d", m.Payload, n)
		}
	}
	p.Await("a DISCONNECT", func(n mqtttest.Counts) bool { return n.Disconnects == 1 })
}

func TestPublishRefusesWhatPahoWouldMangle(t *testing.T) {
	t.Parallel()
	c := dial(t, mqtt.Options{Broker: mqtttest.StartBroker(t).URL()})
	for _, topic := range []string{"", strings.Repeat("x", 65536)} {
		if err := outcome(t, c.Publish(topic, false, nil)); err == nil {
			t.Errorf("a topic of %d bytes was published, want an error", len(topic))
		}
	}
	if err := outcome(t, c.Publish(strings.Repeat("x", 65535), false, nil)); err != nil {
		t.Error(err)
	}
}

func TestSecondConnectionWithTheSameIDCutsTheFirst(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	first, second := dial(t, mqtt.Options{Broker: b.URL()}), dial(t, mqtt.Options{Broker: b.URL()})
	awaitLost(t, first.Lost())
	wantErr(t, first.Err(), mqtt.ErrPeerClosed)
	publishAll(t, second, "t/1", 0, 1)
}
