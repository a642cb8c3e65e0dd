package mqtt_test

import (
	"context"
	"errors"
	"testing"

	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
)

func TestRetainedDistinguishesAbsentFromDelayed(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	read := func(want string) {
		t.Helper()
		got, err := mqtt.Retained(t.Context(), mqtt.WithTestTimeouts(mqtt.Options{Broker: b.URL(), ClientID: "reader"}), "t/state")
		if err != nil || string(got) != want || (got == nil) != (want == "") {
			t.Errorf("%q, %v, want %q", got, err, want)
		}
	}
	read("")
	read("") // the probe of the first read was not retained
	c := dial(t, mqtt.Options{Broker: b.URL()})
	if err := outcome(t, c.Publish("t/state", true, []byte("here"))); err != nil {
		t.Fatal(err)
	}
	read("here")
	read("here")
}

func TestRetainedReportsForbiddenTopics(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		f, o := network.Broker, network.Options(mqtt.Options{ClientID: "reader"})
		read := func(answer mqtttest.Response, want error) {
			t.Helper()
			f.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return answer })
			_, err := mqtt.Retained(t.Context(), o, "t/state")
			wantErr(t, err, want)
		}
		read(mqtttest.AckAndDiscard, mqtt.ErrNotDelivered)
		read(mqtttest.Close, mqtt.ErrPeerClosed)
		read(mqtttest.Ignore, mqtt.ErrTimeout)
		f.Suback(0x80)
		var refused *mqtt.SubscribeError
		if _, err := mqtt.Retained(t.Context(), o, "t/state"); !errors.As(err, &refused) {
			t.Errorf("%v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := mqtt.Retained(ctx, o, "t/state"); !errors.Is(err, context.Canceled) {
			t.Errorf("%v", err)
		}
	})
}
