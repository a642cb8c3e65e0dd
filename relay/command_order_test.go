package relay_test

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/executor/admin"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// loseCommands makes the broker acknowledge and lose the peer's commands, until the flag is cleared.
func (p *peer) loseCommands() *atomic.Bool {
	var lose atomic.Bool
	lose.Store(true)
	p.proxy.OnPublish(func(m mqtttest.Packet) mqtttest.Action {
		if strings.Contains(m.Topic(), "/hq/inbox") && lose.Load() {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})
	return &lose
}

func TestLostCommandIsNotOvertaken(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	hq := openPeer(t, "hq", filepath.Join(t.TempDir(), "hq.db"), b.URL(), billing)
	edge := openPeer(t, "edge", filepath.Join(t.TempDir(), "edge.db"), b.URL(), orders)

	lose := edge.loseCommands()
	edge.submit("shop", "billing", `"OPEN"`, runKey{"default", "s"})
	edge.awaitCount(1, "SELECT count(*) FROM unreceipted")
	edge.write("UPDATE unreceipted SET next_us = 9e15") // only the receiver's request causes a resend
	lose.Store(false)
	edge.submit("shop", "billing", `"CLOSE"`, runKey{"default", "s"})

	hq.awaitCount(1, "SELECT count(*) FROM inbox WHERE consumed_step = 1")
	if hq.count(`SELECT count(*) FROM inbox WHERE consumed_step = 1 AND CAST(data AS TEXT) = '"OPEN"'`) != 1 {
		t.Fatal("CLOSE was consumed before OPEN")
	}
	hq.awaitCount(1, "SELECT count(*) FROM inbox WHERE consumed_step = 2")
	edge.awaitCount(2, "SELECT count(*) FROM receipt")
}

// After the rewind the sender resends neither command, so only its answer to the receiver's report can end the wait.
func TestSenderReleasesAWaitingCommand(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	hq := openPeer(t, "hq", filepath.Join(t.TempDir(), "hq.db"), b.URL(), billing)
	edge := openPeer(t, "edge", filepath.Join(t.TempDir(), "edge.db"), b.URL(), orders)
	edge.proxy.OnPublish(func(m mqtttest.Packet) mqtttest.Action {
		if strings.Contains(string(m.Payload()), `"OPEN"`) {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})

	edge.submit("shop", "billing", `"OPEN"`, runKey{"default", "s"})
	edge.submit("shop", "billing", `"CLOSE"`, runKey{"default", "s"})
	hq.awaitCount(1, "SELECT count(*) FROM waiting_command")
	edge.awaitCount(1, "SELECT count(*) FROM unreceipted WHERE lsn = 2 AND sends > 1")
	if n := edge.count("SELECT count(*) FROM receipt"); n != 0 {
		t.Fatalf("got %d receipts before the release", n)
	}

	if _, err := admin.Rewind(t.Context(), edge.store, "default", "s", 0, ""); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "CLOSE is consumed", func() bool {
		hq.exec.Wake() // the fixture's executor hardly polls
		return hq.count("SELECT count(*) FROM inbox WHERE consumed_step = 1") == 1
	})
	hq.awaitCount(0, "SELECT count(*) FROM waiting_command")
}
