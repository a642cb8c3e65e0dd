package mqtt

import (
	"io"
	"net"
	"testing"

	"postrider/internal/test/testkit"
)

// The kernel reports the progress that fakeSocket simulates.
func TestSendQueueFallsWhenThePeerReads(t *testing.T) {
	t.Parallel()
	c, peer, _ := tcpPair(t)
	if err := peer.(*net.TCPConn).SetReadBuffer(128 << 10); err != nil {
		t.Fatal(err)
	}
	writeLarge(t, c, 2)
	testkit.Eventually(t, "the send queue fills", func() bool { return c.tcp.sendQueue() > 0 })
	go io.Copy(io.Discard, peer)
	testkit.Eventually(t, "the send queue empties", func() bool { return c.tcp.sendQueue() == 0 })
}
