package relay_test

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// lastHeads collects the heads that a node publishes before its offline state.
type lastHeads struct {
	mu      sync.Mutex
	runs    map[string]bool
	last    map[string]control.Heads // by topic
	offline bool
}

// watchLastHeads also drops all events.
func (m *syncFixture) watchLastHeads() *lastHeads {
	l := &lastHeads{runs: map[string]bool{}, last: map[string]control.Heads{}}
	m.lose(func(p mqtttest.Packet) bool {
		l.mu.Lock()
		defer l.mu.Unlock()

		if b, err := control.ParseBirth(p.Payload()); err == nil && strings.HasSuffix(p.Topic(), "/state") {
			l.offline = !b.Online
		}
		if h, err := control.ParseHeads(p.Payload()); err == nil && isHeads(p) && !l.offline {
			l.last[p.Topic()] = h
			for _, head := range h.Runs {
				l.runs[head.Run] = true
			}
		}
		return isEvent(p)
	})
	return l
}

// expect checks the heads of a node that has stopped.
func (l *lastHeads) expect(m *syncFixture, runs int) {
	m.t.Helper()
	awaitClosed(m.proxy)
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.runs) != runs || !l.offline {
		m.t.Errorf("the heads list %d runs, want %d; offline state sent: %t", len(l.runs), runs, l.offline)
	}
	for topic, h := range l.last {
		if seq := m.count("SELECT max(seq) FROM ship_log"); h.Seq != seq || h.Partial || h.More {
			m.t.Errorf("the last heads on %s end at %d of %d; partial: %t, more: %t", topic, h.Seq, seq, h.Partial, h.More)
		}
	}
}

func TestStoppingNodeAnnouncesAllPagesOfItsHeads(t *testing.T) {
	t.Parallel()
	m := newSyncFixture(t)
	var keys []runKey
	for _, k := range someRuns(1, 16*200) { // more than a page
		if record.Partition(k.tenant, k.run) == 3 {
			keys = append(keys, k)
		}
	}
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")

	heads, stop := m.watchLastHeads(), m.ship()
	m.awaitShipped()
	stop()
	heads.expect(m, len(keys))
}

// The first relay has no receiver, so it announces nothing, like one that is killed.
func TestLastHeadsListWhatNoFoldHasConfirmed(t *testing.T) {
	t.Parallel()
	m, keys := newSyncFixture(t), someRuns(1, 3)
	folds := outbox.NewFoldTracker(m.box, slog.New(slog.DiscardHandler))
	confirm := func() {
		stored, err := m.box.Standing(t.Context())
		status := control.Sync{Fold: "wall", Topics: record.ReadsNamed, Consumes: &control.Scope{},
			Confirmed: []control.Confirmed{{Node: nodeName, DB: stored.DB, Epoch: stored.Epoch}}}
		for part := range record.Partitions {
			status.Consumes.Parts = append(status.Consumes.Parts, part)
			status.Confirmed[0].Seqs = append(status.Confirmed[0].Seqs, stored.ShipSeq)
		}
		if folds.Observe("tenant0", 0, &status); err != nil || folds.Refresh(t.Context()) != nil {
			t.Fatal("cannot confirm", err)
		}
	}
	shipSilently := func(keys []runKey) {
		m.feed(keys, 1, "go")
		m.awaitStatus(keys, "idle")
		stop := m.startRelay(m.broker, nil, relay.Options{})
		m.awaitShipped()
		stop()
	}
	restart := func(runs int) {
		t.Helper()
		heads, stop := m.watchLastHeads(), m.ship()
		awaitHealthy(t, m.relay.Load())
		stop()
		heads.expect(m, runs)
	}

	confirm() // nothing yet
	shipSilently(keys[:1])
	restart(1)

	confirm()
	shipSilently(keys[1:])
	restart(2)

	confirm()
	restart(0)
}

func TestLastHeadsIncludeWhatShipsDuringTheGracePeriod(t *testing.T) {
	t.Parallel()
	m, keys := newSyncFixture(t), someRuns(1, 1)
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")

	conn := newFakeConn(func(_ int, topic string, _ []byte) error {
		if strings.Contains(topic, "/events/") {
			return errWithheld
		}
		return nil
	})
	v := m.receiver(m.broker, newIngress(t), (&fakeInbox{}).receive, relay.ReceiverOptions{})
	stop := m.runRelay(newFakeRelay(m.node, dialTo(conn), relay.Options{Receiver: v, Grace: testkit.Timeout, AckTimeout: testkit.Timeout}))
	testkit.Eventually(t, "three events are in flight", func() bool { return conn.published() == 3 })
	awaitHealthy(t, v)

	var stopping sync.WaitGroup
	stopping.Go(stop)
	awaitTrouble(t, v, "does not hold the relay lock") // the receiver has stopped
	conn.release()
	stopping.Wait()

	h, err := control.ParseHeads([]byte(conn.sent[len(conn.sent)-1].payload))
	if err != nil || len(h.Runs) != 1 || h.Runs[0].EventLSN != 3 {
		t.Errorf("the last message is %+v: %v", h, err)
	}
}

func TestLastHeadsEndWithTheGracePeriod(t *testing.T) {
	t.Parallel()
	m, keys := newSyncFixture(t), someRuns(4, 16)
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")

	conn := newFakeConn(func(_ int, topic string, _ []byte) error {
		if strings.Contains(topic, "/heads/") {
			return errWithheld
		}
		return nil
	})
	var log testkit.Log
	birth := newBirth(m.box, m.broker, relay.Copy{Instance: "i"})
	v := relay.NewReceiver(m.box, &ingress.Ingress{Node: nodeName}, relay.MQTTOptions(m.broker, "inputs"), (&fakeInbox{}).receive,
		relay.ReceiverOptions{Birth: birth})
	o := relay.Options{Birth: birth, Receiver: v, Grace: time.Second, Logger: log.Logger()}
	stop := m.runRelay(newFakeRelay(m.node, dialTo(conn), o))
	m.awaitShipped()
	stop()

	last, err := control.ParseBirth([]byte(conn.sent[len(conn.sent)-1].payload))
	if err != nil || last.Online || log.Count("last heads could not be announced") != 1 {
		t.Errorf("the last message is %+v: %v; log:\n%s", last, err, &log)
	}
}
