package relay_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/executor/admin"
	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/record/ingress"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// syncFixture is a node that ships through a proxy that can drop its messages.
type syncFixture struct {
	*node
	broker  string
	proxy   *mqtttest.Proxy // between node and broker
	decide  atomic.Pointer[func(p mqtttest.Packet) mqtttest.Action]
	folds   *outbox.FoldTracker // nil unless a test sets it, so the node answers every check
	lost    atomic.Int64
	replies atomic.Int64 // heads and resent events published to folds, except probeAnswers

	probeAnswers atomic.Int64
}

func newSyncFixture(t *testing.T) *syncFixture {
	t.Helper()
	b := mqtttest.StartBroker(t)
	m := &syncFixture{node: newNode(t), broker: b.URL(), proxy: mqtttest.NewProxy(t, b.Addr())}
	m.proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if isProbeAnswer(p) {
			m.probeAnswers.Add(1)
		} else if isResend(p) || isHeads(p) {
			m.replies.Add(1)
		}
		if decide := m.decide.Load(); decide != nil {
			return (*decide)(p)
		}
		return mqtttest.Pass
	})
	return m
}

// lose makes the broker acknowledge and drop the node's packets for which the function returns true.
func (m *syncFixture) lose(lose func(p mqtttest.Packet) bool) {
	decide := func(p mqtttest.Packet) mqtttest.Action {
		if !lose(p) {
			return mqtttest.Pass
		}
		m.lost.Add(1)
		return mqtttest.AckAndDrop
	}
	m.decide.Store(&decide)
}

func isEvent(p mqtttest.Packet) bool  { return strings.Contains(p.Topic(), "/events/") }
func isResend(p mqtttest.Packet) bool { return strings.Contains(p.Topic(), "/resend/") }
func isHeads(p mqtttest.Packet) bool  { return strings.Contains(p.Topic(), "/heads/") }

func isProbeAnswer(p mqtttest.Packet) bool {
	if !isHeads(p) {
		return false
	}
	h, err := control.ParseHeads(p.Payload())
	return err == nil && h.Probe
}

// ship starts the node's relay and returns when it receives sync requests.
func (m *syncFixture) ship() (stop func()) {
	m.t.Helper()
	inbound := mqtttest.NewProxy(m.t, strings.TrimPrefix(m.broker, "tcp://"))
	stop = m.runRelay(newSyncRelay(m.box, m.folds, m.broker, inbound.URL(), m.proxy.URL()))
	awaitControlTopics(inbound)
	return stop
}

// newSyncRelay returns a relay that replies to sync requests. It reaches the broker at separate addresses for the state
// check, for receiving and for publishing.
func newSyncRelay(box *outbox.Outbox, folds *outbox.FoldTracker, check, inbound, outbound string) *relay.Relay {
	birth := newBirth(box, check, relay.Copy{Instance: "i"})
	receiver := relay.NewReceiver(box, &ingress.Ingress{Node: nodeName}, relay.MQTTOptions(inbound, "inputs"), (&fakeInbox{}).receive,
		relay.ReceiverOptions{Birth: birth})
	return newRelay(box, outbound, nil, relay.Options{Birth: birth, Receiver: receiver, Folds: folds})
}

// convergeBeforePeriodicSync runs a fold with the default sync interval and requires it to catch up before that interval
// has passed, so that the periodic request cannot be the cause.
func (m *syncFixture) convergeBeforePeriodicSync(c *consumer, keys []runKey) {
	m.t.Helper()
	const interval = time.Minute
	periodic := time.Now().Add(interval)
	c.consume(m.broker, interval)
	m.awaitConverged(c, keys)
	if time.Now().After(periodic) {
		m.t.Error("the fold caught up only after its periodic sync request")
	}
}

// awaitConverged waits until the fold shows the same lineages as the node.
func (m *syncFixture) awaitConverged(c *consumer, keys []runKey) {
	m.t.Helper()
	want, records := map[runKey]string{}, int64(0)
	for _, k := range keys {
		lineage := m.lineage(k)
		want[k] = string(lineage.AppendJSON(nil))
		records += int64(len(lineage.Records))
	}
	var why string
	defer func() {
		if why != "" {
			m.t.Log(why)
		}
	}()
	testkit.Eventually(m.t, "the fold has the node's lineages", func() bool {
		if n := c.count("SELECT count(*) FROM record"); n < records { // cheaper to poll than Show
			why = fmt.Sprintf("the fold has %d of %d records", n, records)
			return false
		}
		for _, k := range keys {
			shown, err := c.Show(m.t.Context(), k.tenant, k.run, "")
			if err != nil {
				why = err.Error()
				return false
			}
			if got := string(shown.AppendJSON(nil)); got != want[k] {
				why = fmt.Sprintf("run %v is\n%.2000s\nwant\n%.2000s", k, got, want[k])
				return false
			}
		}
		v := c.verify()
		why = fmt.Sprintf("%+v", *v)
		return v.OK()
	})
	why = ""
}

// awaitVerified waits until the fold verifies and ok returns true.
func (m *syncFixture) awaitVerified(c *consumer, what string, ok func(*fold.Verification) bool) (v *fold.Verification) {
	m.t.Helper()
	testkit.Eventually(m.t, what, func() (done bool) {
		v = c.verify()
		return v.OK() && ok(v)
	})
	return v
}

// The fold converges to the node's lineages, whichever live records and replies the broker acknowledged and then dropped.
// The test covers several tenants, runs and rewinds.
func TestFoldConvergesDespiteDroppedMessages(t *testing.T) {
	t.Parallel()
	for _, share := range []float64{0.05, 1} {
		t.Run(fmt.Sprint(share), func(t *testing.T) {
			t.Parallel()
			m, c := newSyncFixture(t), newFold(t)
			c.consume(m.broker, syncNormal)
			keys := someRuns(2, 3)
			random := newRand()
			var resent atomic.Int64
			m.lose(func(p mqtttest.Packet) bool {
				return (isEvent(p) || isResend(p) && resent.Add(1) < 20) && random.Float64() < share
			})
			m.ship()
			m.feed(keys, 12, "go")
			m.awaitStatus(keys, "idle")
			for _, k := range keys[:len(keys)/2] {
				m.rewind(k, 9)
			}
			m.feed(keys, 6, "go")
			m.awaitStatus(keys, "idle")
			m.rewind(keys[0], 11)
			m.feed(keys, 3, "end")
			m.awaitStatus(keys, "done")
			m.awaitShipped()
			m.awaitConverged(c, keys)
			if m.lost.Load() == 0 {
				t.Error("nothing was dropped")
			}
		})
	}
}

// A new fold receives the whole history, and the resent events do not reach other folds.
func TestNewFoldRequestsAllHistory(t *testing.T) {
	t.Parallel()
	m, old := newSyncFixture(t), newFold(t)
	proxy := mqtttest.NewProxy(t, strings.TrimPrefix(m.broker, "tcp://"))
	stop := old.consume(proxy.URL(), syncNever) // its own requests could cause duplicates
	keys := someRuns(2, 2)
	m.feed(keys, 30, "go")
	m.ship()
	m.awaitStatus(keys, "idle")
	m.awaitConverged(old, keys)
	stopAfterAcks(proxy, int(old.verify().Records), stop) // the broker keeps the old fold's session
	before, late := old.verify(), newNamedFold(t, "late")
	late.consume(m.broker, syncNormal)
	m.awaitConverged(late, keys)
	old.consume(proxy.URL(), syncNever)
	m.feed(keys, 1, "go")
	m.awaitStatus(keys, "idle")
	m.awaitConverged(old, keys)
	after := old.verify()
	if n := after.Duplicates - before.Duplicates; n > int64(2*len(keys)) { // the last PUBACKs may have been lost at the stop
		t.Errorf("%d duplicate events reached the old fold", n)
	}
}

// A new fold does not wait for its periodic sync, even if the node had no tenant when it first announced itself.
func TestNewFoldRequestsHeadsImmediately(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	m.ship()
	testkit.Eventually(t, "the node publishes its state", func() bool { return m.proxy.Counts().Publishes > 0 })
	keys := someRuns(1, 2)
	m.feed(keys, 5, "go")
	m.awaitStatus(keys, "idle")
	m.awaitShipped()
	m.convergeBeforePeriodicSync(c, keys)
}

// A broker whose queue overflows drops the middle of some runs and the end of others. A gap triggers a heads request, so the
// fold finds the lost ends without waiting for its periodic sync.
func TestGapTriggersAHeadsRequest(t *testing.T) {
	t.Parallel()
	m, c, keys := newSyncFixture(t), newFold(t), someRuns(1, 1)
	m.feed(keys, 4, "go")
	m.awaitStatus(keys, "idle")
	var repairing atomic.Bool
	m.lose(func(p mqtttest.Packet) bool {
		repairing.CompareAndSwap(false, isResend(p))
		first := isHeads(p) && !repairing.Load() // as if the first heads request had preceded the loss
		return first || isEvent(p) && (bytes.Contains(p.Payload(), []byte(`"n": 2,`)) || bytes.Contains(p.Payload(), []byte(`"n": 4,`)))
	})
	c.subscribe(m.broker, syncNever)
	m.ship()
	m.awaitShipped()
	m.convergeBeforePeriodicSync(c, keys)
	if !repairing.Load() {
		t.Error("test setup: no event was resent")
	}
}

// Events that the node has removed become one hole, even if they are the whole run. The remaining events arrive.
func TestRemovedEventsAreAHole(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	keys := someRuns(1, 2)
	m.feed(keys, 60, "end")
	m.awaitStatus(keys, "done")
	m.lose(func(p mqtttest.Packet) bool {
		return isEvent(p) && !strings.HasSuffix(p.Topic(), "/run1") || bytes.Contains(p.Payload(), []byte(`"n": 50,`))
	})
	stopFold := c.consume(m.broker, syncNever)
	stop := m.ship()
	m.awaitShipped()
	stop()
	stopFold()
	m.write("DELETE FROM outbox WHERE lsn <= 64 AND branch = (SELECT live FROM run WHERE name = 'run0')")
	m.write("UPDATE branch SET gone_lsn = 64 WHERE id = (SELECT live FROM run WHERE name = 'run0')")
	if _, err := admin.RemoveRun(t.Context(), m.store, "tenant0", "run1", "test"); err != nil {
		t.Fatal(err)
	}
	m.lose(func(mqtttest.Packet) bool { return false })
	m.ship()
	start(t, c.subscribe(m.broker, syncNormal).Run)
	testkit.Eventually(t, "the fold reports a loss, and has the other events", func() bool {
		v := c.verify()
		return v.Holes == 2 && v.Gaps == 0 && v.Lost > 0
	})
	if _, err := c.Accept(t.Context(), nodeName); err != nil {
		t.Fatal(err)
	}
	v := m.awaitVerified(c, "two holes", func(v *fold.Verification) bool { return v.Holes == 2 })
	shown, err := c.Show(t.Context(), "tenant0", "run0", "")
	if err != nil || shown.Records[0].LSN != 65 || shown.LSN != m.lineage(keys[0]).LSN {
		t.Errorf("shown from %d to %d: %v, %+v", shown.Records[0].LSN, shown.LSN, err, v)
	}
}

// An event that the broker never delivers blocks its run at the fold only temporarily.
func TestUndeliverableEventBecomesAMark(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	keys := someRuns(1, 1)
	m.lose(func(p mqtttest.Packet) bool { return bytes.Contains(p.Payload(), []byte(`"n": 3, "i": 0`)) })
	stop := c.consume(m.broker, 5*time.Millisecond)
	m.feed(keys, 10, "go")
	stopRelay := m.ship()
	m.awaitStatus(keys, "idle")
	testkit.Eventually(t, "a mark, which fails verification", func() bool {
		v := c.verify()
		return v.Marks == 1 && v.Undelivered == 1 && v.Gaps == 0 && v.Parked == 0 && v.Conflicts == 0 && !v.OK()
	})
	if n := m.lost.Load(); n < 6 {
		t.Errorf("the event was sent %d times, want at least 6: one delivery and 5 resends", n)
	}
	stop()
	// Replies to earlier requests may be queued in the relay and the broker, and would use up the new attempts.
	stopRelay()
	fresh := mqtttest.StartBroker(t)
	m.broker, m.proxy = fresh.URL(), mqtttest.NewProxy(t, fresh.Addr())
	m.ship()
	if n, err := c.RetryMarks(t.Context()); n != 1 || err != nil {
		t.Errorf("RetryMarks = %d, %v; want 1, nil", n, err)
	}
	c.consume(m.broker, 5*time.Millisecond)
	m.awaitVerified(c, "the event replaces its mark", func(v *fold.Verification) bool { return v.Marks == 0 })
	m.awaitConverged(c, keys)
}

// A fold that has confirmed everything polls each tenant of the node once a round, and the node does not reply.
// Because no heads arrive, the fold then probes the node, which answers only the probes.
func TestIdleFoldSendsFewRequests(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	m.folds = outbox.NewFoldTracker(m.box, slog.New(slog.DiscardHandler))
	var polls, heads, ranges, probes atomic.Int64
	foldProxy := mqtttest.NewProxy(t, strings.TrimPrefix(m.broker, "tcp://"))
	foldProxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		switch q, err := control.ParseSync(p.Payload()); {
		case err != nil:
			t.Error(err)
		case len(q.Probe) > 0:
			probes.Add(1)
		case len(q.Confirmed) > 0:
			polls.Add(1)
		case len(q.Ranges) > 0 && q.Nodes == nil: // in the other messages, the range is a placeholder
			ranges.Add(1)
		case q.Check == 0 && q.WantsHeads(nodeName): // not part of the search for nodes
			heads.Add(1)
		}
		return mqtttest.Pass
	})
	stopFold, stop := c.consume(foldProxy.URL(), syncNormal/4), m.ship()
	keys := someRuns(2, 2)
	m.feed(keys, 10, "go")
	m.awaitStatus(keys, "idle")
	m.awaitShipped()
	m.awaitConverged(c, keys)
	for _, tenant := range []string{"tenant0", "tenant1"} {
		for part := range record.Partitions {
			cursor := fmt.Sprintf(" FROM cursor WHERE tenant = '%s' AND part = %d", tenant, part)
			testkit.Eventually(t, "the fold's cursor covers everything shipped", func() bool {
				after := control.Cursor{Epoch: c.count("SELECT COALESCE(max(epoch), 0)" + cursor), Seq: c.count("SELECT COALESCE(max(seq), 0)" + cursor)}
				news, _, err := m.box.Heads(m.ctx, tenant, part, after)
				return news == nil && err == nil
			})
		}
	}
	testkit.EventuallyEvery(t, 20*time.Millisecond, "the node has the fold's confirmations", func() bool {
		err := m.folds.Refresh(m.ctx)
		list, listErr := m.box.Folds(m.ctx)
		return err == nil && listErr == nil && len(list) == 1 && list[0].ConfirmedSeq == list[0].ShipSeq
	})
	// Earlier requests may still await their replies. Stopping the fold and the relay discards them.
	stopFold()
	stop()
	awaitClosed(foldProxy)
	awaitClosed(m.proxy)
	replies, asked, polled, began := m.replies.Load(), ranges.Load()+heads.Load(), polls.Load(), time.Now()
	probed, answered := probes.Load(), m.probeAnswers.Load()
	m.ship()
	c.consume(foldProxy.URL(), syncNormal/4)
	const tenants = 2
	testkit.Eventually(t, "six rounds of polls", func() bool { return polls.Load() >= polled+6*tenants })
	testkit.Eventually(t, "the node answers a probe", func() bool { return m.probeAnswers.Load() > answered })
	if n, sent := m.probeAnswers.Load()-answered, probes.Load()-probed; n > sent {
		t.Errorf("got %d answers to %d probes", n, sent)
	}
	if n := m.replies.Load() - replies; n != 0 {
		t.Errorf("got %d replies although nothing new was shipped", n)
	}
	if n := ranges.Load() + heads.Load() - asked; n != 0 {
		t.Errorf("got %d requests for events or heads although nothing is missing", n)
	}
	const early = 3 // polls of a tenant that may come before the first full interval
	if n, most := polls.Load()-polled, (int64(time.Since(began)/(syncNormal/4))+early)*tenants; n > most {
		t.Errorf("too many polls: %d in %s", n, time.Since(began))
	}
}

// A broker that disconnects on every resent event still receives the live records.
func TestRejectedResendsDoNotStopLiveRecords(t *testing.T) {
	t.Parallel()
	m, c := newSyncFixture(t), newFold(t)
	c.consume(m.broker, syncNormal/2)
	keys := someRuns(1, 2)
	var cuts atomic.Int64
	decide := func(p mqtttest.Packet) mqtttest.Action {
		switch {
		case isResend(p):
			cuts.Add(1)
			return mqtttest.CutBefore
		case isEvent(p) && bytes.Contains(p.Payload(), []byte(`"n": 3,`)):
			return mqtttest.AckAndDrop
		}
		return mqtttest.Pass
	}
	m.decide.Store(&decide)
	m.ship()
	m.feed(keys, 5, "go")
	testkit.Eventually(t, "the first resend", func() bool { return cuts.Load() > 0 })
	began := time.Now()
	for range 20 {
		m.feed(keys, 5, "go")
		m.awaitStatus(keys, "idle")
		m.awaitShipped()
	}
	if n, most := cuts.Load(), int64(2+time.Since(began)/(5*time.Second)); n > most {
		t.Errorf("resends cut the connection %d times in %s", n, time.Since(began))
	}
}

// Every packet of the relay and the fold is split in two, in both directions. No connection is lost as a result.
func TestSplitPacketsArriveWhole(t *testing.T) {
	t.Parallel()
	m, c, keys := newSyncFixture(t), newFold(t), someRuns(1, 1)
	m.proxy.OnPacket(func(mqtttest.Packet, bool) mqtttest.Action { return mqtttest.Split })
	c.consume(m.proxy.URL(), syncNever)
	m.feed(keys, 10, "go")
	m.awaitStatus(keys, "idle")
	m.startRelay(m.proxy.URL(), nil, relay.Options{})
	m.awaitShipped()
	m.awaitConverged(c, keys)
	if n := m.count("SELECT fence FROM relay_lease"); n != 1 {
		t.Errorf("the relay had %d sessions, want 1", n)
	}
}
