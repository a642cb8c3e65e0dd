package mqtttest

import (
	"testing"

	"postrider/internal/freeport"
)

// Port returns a host:port that is reserved until the test ends. It refuses connections unless the test listens on it.
func Port(t testing.TB) string {
	t.Helper()
	addr, release, err := freeport.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return addr
}
