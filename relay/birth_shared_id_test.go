package relay_test

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// oneClientID returns the address of a broker that gives the client ID "gw" to all connections of the user gw. It
// counts the connections that request a clean session.
func oneClientID(t *testing.T, broker string, clean *atomic.Int64) string {
	t.Helper()
	p := mqtttest.NewProxy(t, broker)
	p.OnPacket(func(packet mqtttest.Packet, _ bool) mqtttest.Action {
		if packet.Type != mqtttest.Connect {
			return mqtttest.Pass
		}
		// Move the suffix of the client ID to the user name, which is the last field, so that the packet keeps its length.
		_, rest, _ := bytes.Cut(packet.Raw, []byte("MQTT\x04"))
		clean.Add(int64(rest[0] >> 1 & 1))
		fields := rest[3:]
		id := slices.Clone(fields[2 : 2+fields[1]])
		will := fields[2+len(id) : len(fields)-len("\x00\x02gw")]
		copy(fields, slices.Concat([]byte("\x00\x02gw"), will, []byte{0, byte(len(id))}, id))
		return mqtttest.Pass
	})
	return "tcp://gw@" + p.Addr()
}

// A clean connection would discard the inputs that were queued while the node was stopped.
func TestSharedClientIDKeepsTheSession(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	n := newNamesake(t, "gw", 10)
	var clean atomic.Int64
	broker := oneClientID(t, b.Addr(), &clean)
	n.start(broker)
	testkit.Eventually(t, "the relay names the cause", func() bool { trouble, _ := n.r.Health(); return strings.Contains(trouble, "--broker-in-user") })
	n.stop()
	clean.Store(0)
	n.feed(someRuns(1, 1), 1, "go")
	n.awaitStatus(someRuns(1, 1), "idle")
	n.start(broker)
	n.awaitShipped()
	if c := clean.Load(); c != 0 {
		t.Errorf("%d clean connections after the restart", c)
	}
}
