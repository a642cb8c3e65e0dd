package relay_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"postrider/internal/test/mqtttest"
)

// The sender keeps running, and still has the receiver's state from before the outage.
func TestSenderAsksAgainAfterAnOutage(t *testing.T) {
	t.Parallel()
	direct, dir := mqtttest.StartBroker(t).URL(), t.TempDir()
	edge := openPeer(t, "edge", filepath.Join(dir, "edge.db"), withoutRetained(t, direct), orders)
	hq := openPeer(t, "hq", filepath.Join(dir, "hq.db"), direct, billing)
	awaitHealthy(t, hq.relay.Load())
	saved := backup(t, hq.node)
	edge.order("billing", 3)
	edge.awaitReceipts()

	edge.proxy.Refuse(true)
	edge.proxy.Cut()
	hq.stopRelay()
	hq.shutdown()
	restore(t, saved, filepath.Join(dir, "hq.db"))
	hq = openPeer(t, "hq", filepath.Join(dir, "hq.db"), direct, billing)
	awaitHealthy(t, hq.relay.Load())
	edge.proxy.Refuse(false)
	edge.awaitCount(3, fmt.Sprint("SELECT count(*) FROM receipt WHERE epoch = ", hq.count("SELECT epoch FROM meta")))
	hq.awaitCount(3, "SELECT count(*) FROM inbox")
}
