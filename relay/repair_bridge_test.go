package relay_test

import (
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// bridgedNode is a node whose broker acknowledges and drops everything while the link is cut, like a bridged broker
// with a full queue.
type bridgedNode struct {
	*syncFixture
	clock testkit.Clock
	cut   atomic.Bool
}

func newBridgedNode(t *testing.T, retention executor.Options) *bridgedNode {
	broker := mqtttest.StartBroker(t)
	b := &bridgedNode{syncFixture: &syncFixture{broker: broker.URL(), proxy: mqtttest.NewProxy(t, broker.Addr())}}
	b.proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if b.cut.Load() && (isEvent(p) || isHeads(p) || isResend(p)) {
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	})

	store := testkit.OpenStore(t, filepath.Join(t.TempDir(), "node.db"), nodeName,
		sqlite.Options{BusyTimeout: testkit.Timeout, Clocks: b.clock.Clocks()})
	b.node = &node{t: t, ctx: t.Context(), store: store, box: outbox.New(store, nodeName), reg: prometheus.NewRegistry()}
	b.folds = outbox.NewFoldTracker(b.box, slog.New(slog.DiscardHandler))
	b.reg.MustRegister(b.folds)

	b.exec = executor.New(store, nodeName, map[string]agent.Agent{"worker": agent.Func(workerStep)}, retention)
	start(t, b.exec.Run)
	b.awaitCount(1, "SELECT count(*) FROM agent WHERE hosted")
	return b
}

// passTimeUntil advances the node's clock in steps, and refreshes its known folds after each.
func (b *bridgedNode) passTimeUntil(step time.Duration, what string, done func() bool) {
	b.t.Helper()
	testkit.EventuallyEvery(b.t, 20*time.Millisecond, what, func() bool {
		b.clock.Advance(step)
		if err := b.folds.Refresh(b.ctx); err != nil {
			b.t.Fatal(err)
		}
		return done()
	})
}

func (b *bridgedNode) overdue() bool {
	return metricValue(b.t, b.reg, "postrider_outbox_fold_overdue", "") == 1
}

func (b *bridgedNode) step(keys []runKey) {
	b.feed(keys, 2, "go")
	b.awaitStatus(keys, "idle")
	b.awaitShipped()
}

func (b *bridgedNode) startFold(c *consumer) *fold.Subscriber {
	sub, err := fold.NewSubscriber(c.Fold, fold.SubscriberOptions{
		Broker:     relay.MQTTOptions(b.broker, ""),
		Topics:     record.Topics{Root: root},
		AskEvery:   syncNormal,
		CheckEvery: 50 * time.Millisecond,
	})
	if err != nil {
		b.t.Fatal(err)
	}
	start(b.t, sub.Run)
	awaitHealthy(b.t, sub)
	return sub
}

func TestOutageBehindABridgeIsReportedAtBothEnds(t *testing.T) {
	t.Parallel()
	const keep = time.Second
	known := someRuns(1, 1)
	expiry := executor.Options{KeepShipped: keep, KeepIdle: keep}

	for name, c := range map[string]struct {
		retention executor.Options
		lost      []runKey
		emptied   string
	}{
		"records":        {executor.Options{KeepShipped: keep}, known, "outbox"},
		"steps":          {executor.Options{KeepShipped: keep, KeepSteps: 1}, known, "outbox"},
		"known run":      {expiry, known, "run"},
		"unknown run":    {expiry, []runKey{{"tenant0", "new"}}, "run"},
		"unknown tenant": {expiry, []runKey{{"new", "new"}}, "run"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.retention.MaxDisk = 1 // age alone deletes nothing that the fold awaits
			b, wall := newBridgedNode(t, c.retention), newFold(t)
			sub := b.startFold(wall)
			stop := b.ship()
			b.step(known)
			b.passTimeUntil(0, "the fold confirms", func() bool {
				list, err := b.box.Folds(b.ctx)
				declared := b.count("SELECT count(*) FROM fold WHERE positions ->> 'declared'") == 1
				return err == nil && declared && list[0].ConfirmedSeq == list[0].ShipSeq
			})

			b.cut.Store(true)
			b.step(c.lost)
			b.passTimeUntil(10*time.Second, "the events are deleted, and overdue", func() bool {
				return b.count("SELECT count(*) FROM "+c.emptied) == 0 && b.overdue()
			})

			stop()
			awaitClosed(b.proxy)
			b.cut.Store(false)
			b.ship()
			b.passTimeUntil(0, "the node recovers", func() bool { return !b.overdue() })
			testkit.Eventually(t, "the fold reports the loss", func() bool {
				trouble, _ := sub.Health()
				return strings.Contains(trouble, "permanently lost") && !wall.verify().OK()
			})

			if _, err := wall.Accept(t.Context(), nodeName); err != nil {
				t.Fatal(err)
			}
			awaitHealthy(t, sub)
			b.passTimeUntil(time.Second, "the node keeps nothing of expired runs", func() bool {
				return b.count("SELECT count(*) FROM removed_branch") == 0
			})
		})
	}
}
