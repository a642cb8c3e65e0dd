package mqtttest

import (
	"testing"

	"postrider/internal/mqtt/devbroker"
)

// StartBroker runs an in-process broker until the test ends. Its port stays reserved, so the test can restart it.
func StartBroker(t testing.TB) *devbroker.Broker {
	t.Helper()
	broker, err := devbroker.Start(Port(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	return broker
}
