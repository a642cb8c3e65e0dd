package mqtt

import (
	"errors"
	"testing"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/mqtttest"
)

func TestOneOfEitherSetOfFiltersIsEnough(t *testing.T) {
	t.Parallel()
	broker, err := devbroker.Start(mqtttest.Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	const refused, alsoRefused = "$share/a", "$share/b" // a shared subscription needs a third level
	subscribe := func(first, second []string) (*Subscriber, error) {
		return Subscribe(t.Context(), WithTestTimeouts(Options{Broker: broker.URL(), ClientID: "c"}),
			Subscription{Filters: []string{first[0], second[0]}, QoS0Filters: []string{first[1], second[1]}, Either: [2][]string{first, second}})
	}
	s, err := subscribe([]string{refused, alsoRefused}, []string{"a", "b"})
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	if err := s.Refused(); err != nil {
		t.Errorf("refused: %v", err)
	}
	_, err = subscribe([]string{refused, "a"}, []string{"b", alsoRefused})
	if _, ok := errors.AsType[*SubscribeError](err); !ok {
		t.Errorf("got %v with neither set complete, want a SubscribeError", err)
	}
}
