package mqtttest

import (
	"bytes"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Delay adds latency without limiting throughput: the delays of consecutive packets overlap.
func TestProxyDelaysDoNotAddUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const delay = 60 * time.Millisecond
		client, in := net.Pipe()
		out, broker := net.Pipe()
		p := &Proxy{}
		p.init(t, func(c *peer) { p.forward(c, c, out, true) })
		p.Delay(delay)
		p.set(func() { p.addPeer(in) })

		start, pings := time.Now(), bytes.Repeat([]byte{Pingreq << 4, 0}, 20)
		if _, err := client.Write(pings); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(broker, pings); err != nil || time.Since(start) != delay {
			t.Fatalf("20 packets took %s, want %s: %v", time.Since(start), delay, err)
		}
	})
}
