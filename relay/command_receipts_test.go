package relay_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// peer is one of several nodes that exchange commands.
type peer struct {
	*node
	proxy     *mqtttest.Proxy // between the node and the broker
	stopRelay func()
}

// openPeer returns when the node receives commands and receipts.
func openPeer(t *testing.T, name, path, broker string, agents map[string]agent.Agent) *peer {
	t.Helper()
	p := &peer{node: openDatabase(t, path, name, nil), proxy: mqtttest.NewProxy(t, strings.TrimPrefix(broker, "tcp://"))}
	p.startExecutor(agents)
	receive := func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		defer p.exec.Wake()
		return executor.Receive(ctx, p.store, in)
	}
	birth := newBirth(p.box, broker, p.identity())
	db, err := p.box.DB(t.Context()) // as in a real node, each database has its own session at the broker
	if err != nil {
		t.Fatal(err)
	}
	receiver := relay.NewReceiver(p.box, &ingress.Ingress{Node: name}, relay.MQTTOptions(p.proxy.URL(), db+"-in"), receive,
		relay.ReceiverOptions{Birth: birth, BackoffMax: 50 * time.Millisecond, Grace: testkit.Timeout})
	p.stopRelay = p.startRelay(p.proxy.URL(), nil, relay.Options{Birth: birth, Receiver: receiver})
	awaitControlTopics(p.proxy)
	return p
}

// awaitReceipts waits until every command has a receipt. It skips the delays between retries.
func (p *peer) awaitReceipts() {
	p.t.Helper()
	testkit.Eventually(p.t, "all commands have their receipts", func() bool {
		if p.count("SELECT count(*) FROM unreceipted WHERE next_us > 0") > 0 {
			p.write("UPDATE unreceipted SET next_us = 0")
		}
		return p.count("SELECT count(*) FROM unreceipted") == 0
	})
}

// orders forwards each input as a command to the node named hq.
var orders = map[string]agent.Agent{"shop": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
	return agent.Effects{Commands: []agent.Command{{Agent: s.Input.Type + "@hq", Run: "r", Type: "order", Data: s.Input.Data}}}, nil
})}

var billing = map[string]agent.Agent{"billing": agent.Func(discardStep)}

func (p *peer) order(agent string, n int) {
	p.t.Helper()
	for i := range n {
		p.submit("shop", agent, fmt.Sprint(i), runKey{"default", "s"})
	}
	p.awaitCount(0, "SELECT count(*) FROM inbox WHERE consumed_branch IS NULL")
	p.awaitCount(0, "SELECT count(*) FROM branch WHERE shipped < exportable")
}

// A command that the broker acknowledged and then dropped is resent until its receipt arrives. The receiving node counts it
// once, even if receipts are dropped too.
func TestCommandsAreResentUntilReceipted(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	hq := openPeer(t, "hq", filepath.Join(t.TempDir(), "hq.db"), b.URL(), billing)
	edge := openPeer(t, "edge", filepath.Join(t.TempDir(), "edge.db"), b.URL(), orders)
	var commands, receipts atomic.Int64
	edge.proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if strings.Contains(p.Topic(), "/hq/inbox") && commands.Add(1) <= 6 {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})
	hq.proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if strings.Contains(p.Topic(), "/edge/receipts") && receipts.Add(1) <= 2 {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})
	edge.order("billing", 10)
	edge.order("nobody", 1)
	edge.awaitReceipts()
	if n := edge.count("SELECT count(*) FROM receipt"); n != 11 {
		t.Errorf("got %d receipts, want 11", n)
	}
	hq.awaitCount(10, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	if n := hq.count("SELECT count(*) FROM inbox"); n != 11 {
		t.Errorf("got %d inputs from 11 commands, want 11", n)
	}
	if commands.Load() < 12 {
		t.Error("no command was resent")
	}
}

// A node that was restored from a backup has lost commands that it sent receipts for. The sender resends all of them, and
// the node counts only those that the backup lacks.
func TestRestoredReceiverGetsTheCommandsAgain(t *testing.T) {
	t.Parallel()
	b, dir := mqtttest.StartBroker(t), t.TempDir()
	hq := openPeer(t, "hq", filepath.Join(dir, "hq.db"), b.URL(), billing)
	edge := openPeer(t, "edge", filepath.Join(dir, "edge.db"), b.URL(), orders)
	receipted := func(n int64) {
		t.Helper()
		edge.awaitReceipts()
		if got := edge.count("SELECT count(*) FROM receipt"); got != n {
			t.Fatalf("%d receipts, want %d", got, n)
		}
	}
	edge.order("billing", 5)
	receipted(5)
	hq.awaitCount(5, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	saved := backup(t, hq.node)
	edge.order("billing", 7)
	receipted(12)
	hq.stopRelay()
	hq.shutdown()
	restored := filepath.Join(dir, "restored.db")
	restore(t, saved, restored)
	hq = openPeer(t, "hq", restored, b.URL(), billing)
	hq.awaitCount(12, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	edge.awaitReceipts()
	if n := hq.count("SELECT count(*) FROM inbox"); n != 12 {
		t.Errorf("got %d inputs from 12 commands, want 12", n)
	}
}
