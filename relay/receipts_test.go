package relay_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// party is a node of several.
type party struct {
	t     *testing.T
	name  string
	store *sqlite.Store
	box   *outbox.Outbox
	wire  *mqtttest.Proxy // between it and the broker
	ring  atomic.Pointer[func()]
	stop  func()
}

func openParty(t *testing.T, name, path, broker string, agents map[string]agent.Agent) *party {
	t.Helper()
	store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema(name, path), sqlite.Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	p := &party{t: t, name: name, store: store, box: outbox.New(store, name), wire: mqtttest.NewProxy(t, strings.TrimPrefix(broker, "tcp://"))}
	e := executor.New(store, name, agents, executor.Options{Notify: func() {
		if ring := p.ring.Load(); ring != nil {
			(*ring)()
		}
	}})
	n := &node{t: t, ctx: t.Context()} // for its start
	stopSteps := n.start(e.Run)
	testkit.Eventually(t, "the agents are hosted", func() bool { return p.count("SELECT count(*) FROM agent WHERE hosted") == int64(len(agents)) })

	topics, log := record.Topics{Root: root}, slog.New(slog.DiscardHandler)
	id, err := sqlite.ReadNode(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	birth := relay.NewBirth(p.box, topics, mqtt.Options{Broker: broker, ClientID: "look-" + name}, relay.Copy{Instance: id.Instance}, nil, log)
	in := record.Inlets{Topics: topics, Node: name}
	receiver := relay.NewReceiver(p.box, &in, mqtt.Options{Broker: p.wire.URL(), ClientID: "in-" + name}, func(ctx context.Context, in []record.Inbound) ([]record.Outcome, error) {
		defer e.Wake()
		return executor.Receive(ctx, store, in)
	}, relay.ReceiverOptions{BackoffMax: impatient.BackoffMax, Birth: birth})
	r := relay.New(p.box, topics, func(ctx context.Context) (relay.Conn, error) {
		c, err := mqtt.Dial(ctx, mqtt.Options{Broker: p.wire.URL(), ClientID: "relay-of-" + name, Will: birth.Will()})
		if err != nil {
			return nil, err
		}
		return c, nil
	}, relay.Options{Birth: birth, Receiver: receiver, BackoffMax: impatient.BackoffMax})
	notify := r.Notify
	p.ring.Store(&notify)
	stopRelay := n.start(r.Run)
	closed := false
	p.stop = func() {
		if closed {
			return
		}
		closed = true
		stopRelay()
		stopSteps()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(p.stop)
	return p
}

func (p *party) count(query string) (n int64) {
	p.t.Helper()
	if err := p.store.Get(context.Background(), query, nil, &n); err != nil {
		p.t.Fatalf("%s: %v", query, err)
	}
	return n
}

func (p *party) await(want int64, query string) {
	p.t.Helper()
	testkit.Eventually(p.t, fmt.Sprintf("%s: %s is %d", p.name, query, want), func() bool { return p.count(query) == want })
}

func (p *party) exec(query string) {
	p.t.Helper()
	err := p.store.Write(context.Background(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query)
		return err
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

// receipted waits until no command is without a receipt; the pauses in between are left out.
func (p *party) receipted() {
	p.t.Helper()
	testkit.Eventually(p.t, "all commands have their receipts", func() bool {
		p.exec("UPDATE unreceipted SET next_us = 0")
		return p.count("SELECT count(*) FROM unreceipted") == 0
	})
}

// orders sends each input on, as a command for a node named hq.
var orders = map[string]agent.Agent{"shop": agent.Func(func(_ context.Context, s agent.Step) (agent.Effects, error) {
	return agent.Effects{Commands: []agent.Command{{Agent: s.Input.Type + "@hq", Run: "r", Type: "order", Data: s.Input.Data}}}, nil
})}

// count takes inputs.
var billing = map[string]agent.Agent{"billing": agent.Func(func(context.Context, agent.Step) (agent.Effects, error) { return agent.Effects{}, nil })}

func (p *party) order(agent string, n int) {
	p.t.Helper()
	for i := range n {
		in := executor.Input{Tenant: "default", Agent: "shop", Run: "s", Type: agent, Data: fmt.Appendf(nil, "%d", i), Source: "cli"}
		if _, err := executor.Submit(p.t.Context(), p.store, in); err != nil {
			p.t.Fatal(err)
		}
	}
	p.await(0, "SELECT count(*) FROM inbox WHERE consumed_branch IS NULL")
	p.await(0, "SELECT count(*) FROM branch WHERE shipped < exportable")
}

// A command that the broker has confirmed and dropped is sent again until its receiver has said what became of it, and counts
// there once; also when the receipts are dropped.
func TestCommandsAreSentAgainUntilTheirReceipt(t *testing.T) {
	b := startBroker(t)
	hq := openParty(t, "hq", filepath.Join(t.TempDir(), "hq.db"), b.URL(), billing)
	edge := openParty(t, "edge", filepath.Join(t.TempDir(), "edge.db"), b.URL(), orders)
	var commands, receipts atomic.Int64
	edge.wire.OnPublish(func(p mqtttest.Packet) mqtttest.Verdict {
		if strings.HasSuffix(p.Topic(), "/inbox") && commands.Add(1) <= 6 {
			return mqtttest.Lose
		}
		return mqtttest.Pass
	})
	hq.wire.OnPublish(func(p mqtttest.Packet) mqtttest.Verdict {
		if strings.HasSuffix(p.Topic(), "/receipts") && receipts.Add(1) <= 2 {
			return mqtttest.Lose
		}
		return mqtttest.Pass
	})
	edge.order("billing", 10)
	edge.order("nobody", 1)
	edge.receipted()
	if n := edge.count("SELECT count(*) FROM receipt"); n != 11 {
		t.Errorf("%d receipts", n)
	}
	hq.await(10, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	if n := hq.count("SELECT count(*) FROM inbox"); n != 11 {
		t.Errorf("%d inputs came of 11 commands", n)
	}
	if commands.Load() < 12 {
		t.Error("nothing was sent again")
	}
}

// A receiver that was restored from a backup has forgotten what it gave receipts for: it gets all of that again, and counts what
// the backup had not.
func TestRestoredReceiverGetsTheCommandsAgain(t *testing.T) {
	b, dir := startBroker(t), t.TempDir()
	hq := openParty(t, "hq", filepath.Join(dir, "hq.db"), b.URL(), billing)
	edge := openParty(t, "edge", filepath.Join(dir, "edge.db"), b.URL(), orders)
	receipted := func(n int64) {
		t.Helper()
		edge.receipted()
		if got := edge.count("SELECT count(*) FROM receipt"); got != n {
			t.Fatalf("%d receipts, want %d", got, n)
		}
	}
	edge.order("billing", 5)
	receipted(5)
	hq.await(5, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	backup := filepath.Join(dir, "backup")
	if _, err := sqlite.Backup(t.Context(), hq.store.Path(), backup, nil); err != nil {
		t.Fatal(err)
	}
	edge.order("billing", 7)
	receipted(12)
	hq.stop()
	restored := filepath.Join(dir, "restored.db")
	if _, err := sqlite.Restore(t.Context(), backup, restored, executor.Renew, sqlite.RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	hq = openParty(t, "hq", restored, b.URL(), billing)
	hq.await(12, "SELECT count(*) FROM inbox WHERE consumed_branch IS NOT NULL")
	edge.receipted()
	if n := hq.count("SELECT count(*) FROM inbox"); n != 12 {
		t.Errorf("%d inputs came of 12 commands", n)
	}
}
