package relay_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/mqtttest"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// mile is a node, a broker and what may go wrong between them and the folds.
type mile struct {
	*node
	broker string
	wire   *mqtttest.Proxy // between node and broker
	decide atomic.Pointer[func(p mqtttest.Packet) mqtttest.Verdict]
	lost   atomic.Int64
	told   atomic.Int64 // heads and events to folds
}

func newMile(t *testing.T) *mile {
	t.Helper()
	b := startBroker(t)
	m := &mile{node: newNode(t), broker: b.URL(), wire: mqtttest.NewProxy(t, b.Addr())}
	m.wire.OnPublish(func(p mqtttest.Packet) mqtttest.Verdict {
		if isResend(p) || strings.Contains(p.Topic(), "/heads/") {
			m.told.Add(1)
		}
		if decide := m.decide.Load(); decide != nil {
			return (*decide)(p)
		}
		return mqtttest.Pass
	})
	return m
}

// lose has the broker acknowledge and drop what the node publishes on some topics.
func (m *mile) lose(lose func(p mqtttest.Packet) bool) {
	decide := func(p mqtttest.Packet) mqtttest.Verdict {
		if !lose(p) {
			return mqtttest.Pass
		}
		m.lost.Add(1)
		return mqtttest.Lose
	}
	m.decide.Store(&decide)
}

func isEvent(p mqtttest.Packet) bool  { return strings.Contains(p.Topic(), "/events/") }
func isResend(p mqtttest.Packet) bool { return strings.Contains(p.Topic(), "/resend/") }

// ship runs the node's relay.
func (m *mile) ship() (stop func()) {
	m.t.Helper()
	return m.start(answering(m.box, m.broker, m.wire.URL()).Run)
}

// answering is a relay that answers folds, as the program's does. It ships over wire.
func answering(box *outbox.Outbox, broker, wire string) *relay.Relay {
	topics, log := record.Topics{Root: root}, slog.New(slog.DiscardHandler)
	look := mqtt.Options{Broker: broker, ClientID: "look-" + nodeName}
	birth := relay.NewBirth(box, topics, look, relay.Copy{Instance: "i"}, nil, log)
	in := record.Inlets{Topics: topics, Node: nodeName}
	receiver := relay.NewReceiver(box, &in, mqtt.Options{Broker: broker, ClientID: "in-" + nodeName}, func(context.Context, []record.Inbound) ([]record.Outcome, error) {
		return nil, nil
	}, relay.ReceiverOptions{BackoffMax: impatient.BackoffMax, Birth: birth})
	return relay.New(box, topics, func(ctx context.Context) (relay.Conn, error) {
		c, err := mqtt.Dial(ctx, mqtt.Options{Broker: wire, ClientID: "relay-of-" + nodeName, Will: birth.Will()})
		if err != nil {
			return nil, err
		}
		return c, nil
	}, relay.Options{Birth: birth, Receiver: receiver, BackoffMax: impatient.BackoffMax})
}

// consume subscribes a fold.
func (m *mile) consume(c *consumer, broker string, askEvery time.Duration) (stop func()) {
	m.t.Helper()
	sub, err := fold.NewSubscriber(c.Fold, fold.SubscriberOptions{Broker: mqtt.Options{Broker: broker}, Topics: record.Topics{Root: root}, AskEvery: askEvery, MaxBackoff: 100 * time.Millisecond})
	if err != nil {
		m.t.Fatal(err)
	}
	if err := sub.Announce(m.t.Context()); err != nil {
		m.t.Fatal(err)
	}
	return m.start(sub.Run)
}

// agree waits until the fold shows what the node has made.
func (m *mile) agree(c *consumer, keys []runKey) {
	m.t.Helper()
	want := map[runKey]string{}
	for _, k := range keys {
		want[k] = string(m.lineage(k).AppendJSON(nil))
	}
	var why string
	defer func() {
		if why != "" {
			m.t.Log(why)
		}
	}()
	testkit.Eventually(m.t, "the fold has the node's lineages", func() bool {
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
		v, err := c.Verify(m.t.Context())
		if err != nil {
			m.t.Fatal(err)
		}
		why = fmt.Sprintf("%+v", *v)
		return v.OK()
	})
	why = ""
}

// write changes the node's database.
func (m *mile) write(query string) {
	m.t.Helper()
	err := m.store.Write(m.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query)
		return err
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

// sound waits until nothing is missing.
func (m *mile) sound(c *consumer, what string, ok func(*fold.Verification) bool) (v *fold.Verification) {
	m.t.Helper()
	testkit.Eventually(m.t, what, func() (done bool) {
		var err error
		if v, err = c.Verify(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
		return v.OK() && ok(v)
	})
	return v
}

const often = time.Second

// Whatever the broker acknowledged and dropped, of live records and of answers: the fold comes to the node's lineages, with all
// tenants, runs and rewinds.
func TestFoldComesToTheNodesLineageWhateverWasDropped(t *testing.T) {
	for _, share := range []float64{0.05, 1} {
		t.Run(fmt.Sprint(share), func(t *testing.T) {
			m, c := newMile(t), newFold(t)
			m.consume(c, m.broker, often)
			keys := someRuns(2, 3)
			var resent atomic.Int64
			m.lose(func(p mqtttest.Packet) bool {
				return (isEvent(p) || isResend(p) && resent.Add(1) < 20) && rand.Float64() < share
			})
			m.ship()
			m.feed(keys, 12, "go")
			m.await(keys, "idle")
			for _, k := range keys[:len(keys)/2] {
				m.rewind(k, 9)
			}
			m.feed(keys, 6, "go")
			m.await(keys, "idle")
			m.rewind(keys[0], 11)
			m.feed(keys, 3, "end")
			m.await(keys, "done")
			m.awaitShipped()
			m.agree(c, keys)
			if m.lost.Load() == 0 {
				t.Error("nothing was dropped")
			}
		})
	}
}

// A fold that was not there gets everything, and the others nothing of that.
func TestNewFoldAsksForEverything(t *testing.T) {
	m, old := newMile(t), newFold(t)
	stop := m.consume(old, m.broker, often)
	keys := someRuns(2, 2)
	m.feed(keys, 30, "go")
	m.ship()
	m.await(keys, "idle")
	m.agree(old, keys)
	stop() // its session stays
	before, err := old.Verify(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Name: "late", Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	late := &consumer{t, f}
	t.Cleanup(func() { f.Close() })
	m.consume(late, m.broker, often)
	m.agree(late, keys)
	m.consume(old, m.broker, often)
	m.feed(keys, 1, "go")
	m.await(keys, "idle")
	m.agree(old, keys)
	after, err := old.Verify(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if n := after.Duplicates - before.Duplicates; n > int64(2*len(keys)) { // an end that was on its way is asked for
		t.Errorf("%d events came to a fold that had them", n)
	}
}

// Who begins late gets all of it in seconds, though it asks every minute, and the node had no run when it said who it is.
func TestNewFoldAsksAtOnce(t *testing.T) {
	m, c := newMile(t), newFold(t)
	m.ship()
	testkit.Eventually(t, "the node has said who it is", func() bool { return m.wire.Counts().Publishes > 0 })
	keys := someRuns(1, 2)
	m.feed(keys, 5, "go")
	m.await(keys, "idle")
	m.awaitShipped()
	m.consume(c, m.broker, time.Minute)
	m.agree(c, keys)
}

// A broker whose queue overflows drops the middle of some runs and the end of others. The ends do not wait for the next round.
func TestGapHasTheFoldAskForLostEnds(t *testing.T) {
	m, c, keys := newMile(t), newFold(t), someRuns(1, 1)
	m.feed(keys, 4, "go")
	m.await(keys, "idle")
	var repairing atomic.Bool
	m.lose(func(p mqtttest.Packet) bool {
		repairing.CompareAndSwap(false, isResend(p))
		first := strings.Contains(p.Topic(), "/heads/") && !repairing.Load() // as if that round had been before the loss
		return first || isEvent(p) && (bytes.Contains(p.Payload(), []byte(`"n": 2,`)) || bytes.Contains(p.Payload(), []byte(`"n": 4,`)))
	})
	m.consume(c, m.broker, 90*time.Second) // longer than agree waits
	m.ship()
	m.agree(c, keys)
	if !repairing.Load() {
		t.Error("nothing was sent again: that proves nothing")
	}
}

// What the node has removed is one hole, also when it is all of a run; what is left comes.
func TestRemovedEventsAreAHole(t *testing.T) {
	m, c := newMile(t), newFold(t)
	keys := someRuns(1, 2)
	m.feed(keys, 60, "end")
	m.await(keys, "done")
	m.lose(func(p mqtttest.Packet) bool {
		return isEvent(p) && !strings.HasSuffix(p.Topic(), "/run1") || bytes.Contains(p.Payload(), []byte(`"n": 50,`))
	})
	stopFold := m.consume(c, m.broker, time.Hour)
	stop := m.ship()
	m.awaitShipped()
	stop()
	stopFold()
	m.write("DELETE FROM outbox WHERE lsn <= 64 AND branch = (SELECT live FROM run WHERE name = 'run0')")
	m.write("UPDATE branch SET gone_lsn = 64 WHERE id = (SELECT live FROM run WHERE name = 'run0')")
	if _, err := executor.RemoveRun(t.Context(), m.store, "tenant0", "run1", "test"); err != nil {
		t.Fatal(err)
	}
	m.lose(func(mqtttest.Packet) bool { return false })
	m.ship()
	m.consume(c, m.broker, often)
	v := m.sound(c, "two holes", func(v *fold.Verification) bool { return v.Holes == 2 })
	shown, err := c.Show(t.Context(), "tenant0", "run0", "")
	if err != nil || shown.Records[0].LSN != 65 || shown.LSN != m.lineage(keys[0]).LSN {
		t.Errorf("shown from %d to %d: %v, %+v", shown.Records[0].LSN, shown.LSN, err, v)
	}
}

// An event that the broker never delivers stops its run for a while, and not for ever.
func TestUndeliverableEventBecomesAMark(t *testing.T) {
	m, c := newMile(t), newFold(t)
	keys := someRuns(1, 1)
	m.lose(func(p mqtttest.Packet) bool { return bytes.Contains(p.Payload(), []byte(`"n": 3, "i": 0`)) })
	stop := m.consume(c, m.broker, 20*time.Millisecond)
	m.feed(keys, 10, "go")
	stopRelay := m.ship()
	m.await(keys, "idle")
	m.sound(c, "a mark", func(v *fold.Verification) bool { return v.Marks == 1 })
	if n := m.lost.Load(); n < 6 {
		t.Errorf("it was sent %d times, want once and 5 times again", n)
	}
	stop()
	// Answers to earlier questions may wait in relay and broker, and would use up the new tries.
	stopRelay()
	fresh := startBroker(t)
	m.broker, m.wire = fresh.URL(), mqtttest.NewProxy(t, fresh.Addr())
	m.ship()
	if n, err := c.RetryMarks(t.Context()); n != 1 || err != nil {
		t.Errorf("%d marks are asked for again, %v", n, err)
	}
	m.consume(c, m.broker, 20*time.Millisecond)
	m.sound(c, "the event", func(v *fold.Verification) bool { return v.Marks == 0 })
	m.agree(c, keys)
}

// When all is there, a fold asks once for each part of each tenant, and the node says nothing.
func TestIdleFoldAsksLittle(t *testing.T) {
	m, c := newMile(t), newFold(t)
	var heads, ranges atomic.Int64
	wire := mqtttest.NewProxy(t, strings.TrimPrefix(m.broker, "tcp://"))
	wire.OnPublish(func(p mqtttest.Packet) mqtttest.Verdict {
		if q, err := record.ParseSync(p.Payload()); err != nil {
			t.Error(err)
		} else if len(q.Ranges) > 0 {
			ranges.Add(1)
		} else {
			heads.Add(1)
		}
		return mqtttest.Pass
	})
	stopFold, stop := m.consume(c, wire.URL(), often/4), m.ship()
	keys := someRuns(2, 2)
	m.feed(keys, 10, "go")
	m.await(keys, "idle")
	m.awaitShipped()
	m.agree(c, keys)
	for _, tenant := range []string{"tenant0", "tenant1"} {
		for part := range record.Partitions {
			cursor := fmt.Sprintf(" FROM cursor WHERE tenant = '%s' AND part = %d", tenant, part)
			testkit.Eventually(t, "the fold knows how far was shipped", func() bool {
				after := record.Cursor{Epoch: c.count("SELECT COALESCE(max(epoch), 0)" + cursor), Seq: c.count("SELECT COALESCE(max(seq), 0)" + cursor)}
				news, _, err := m.box.Heads(m.ctx, tenant, part, after)
				return news == nil && err == nil
			})
		}
	}
	// Questions from before may still wait for their answers. They end with fold and relay.
	stopFold()
	stop()
	for _, p := range []*mqtttest.Proxy{wire, m.wire} {
		p.Await("nothing is under way", func(c mqtttest.Counts) bool { return c.Open == 0 })
	}
	told, asked, from, began := m.told.Load(), ranges.Load(), heads.Load(), time.Now()
	m.ship()
	m.consume(c, wire.URL(), often/4)
	const round = 2 * record.Partitions
	testkit.Eventually(t, "some rounds", func() bool { return heads.Load() >= from+6*round })
	if n := m.told.Load() - told; n != 0 {
		t.Errorf("%d answers although there was nothing new", n)
	}
	if n := ranges.Load() - asked; n != 0 {
		t.Errorf("%d questions although nothing is missing", n)
	}
	if n, most := heads.Load()-from, (int64(time.Since(began)/(often/4))+2)*round; n > most {
		t.Errorf("%d questions in %s", n, time.Since(began))
	}
}

// A broker that hangs up when it gets an answer does not keep the live records from it.
func TestAnswersThatTheBrokerHangsUpForDoNotStopTheLiveRecords(t *testing.T) {
	m, c := newMile(t), newFold(t)
	m.consume(c, m.broker, 20*time.Millisecond)
	keys := someRuns(1, 2)
	var cuts atomic.Int64
	decide := func(p mqtttest.Packet) mqtttest.Verdict {
		switch {
		case isResend(p):
			cuts.Add(1)
			return mqtttest.CutBefore
		case isEvent(p) && bytes.Contains(p.Payload(), []byte(`"n": 3,`)):
			return mqtttest.Lose
		}
		return mqtttest.Pass
	}
	m.decide.Store(&decide)
	m.ship()
	m.feed(keys, 5, "go")
	testkit.Eventually(t, "an answer", func() bool { return cuts.Load() > 0 })
	began := time.Now()
	for range 20 {
		m.feed(keys, 5, "go")
		m.await(keys, "idle")
		m.awaitShipped()
	}
	if n, most := cuts.Load(), int64(2+time.Since(began)/(5*time.Second)); n > most {
		t.Errorf("answers cut the connection %d times in %s", n, time.Since(began))
	}
}

// Every packet of relay and fold comes in two halves, in both directions: that costs no connection.
func TestSplitPacketsArriveWhole(t *testing.T) {
	m, c, keys := newMile(t), newFold(t), someRuns(1, 1)
	m.wire.OnPacket(func(mqtttest.Packet, bool) mqtttest.Verdict { return mqtttest.Split })
	m.consume(c, m.wire.URL(), time.Hour)
	m.feed(keys, 10, "go")
	m.await(keys, "idle")
	m.startRelay(m.wire.URL(), nil, relay.Options{AckTimeout: patience})
	m.awaitShipped()
	m.agree(c, keys)
	if n := m.count("SELECT fence FROM relay_lease"); n != 1 {
		t.Errorf("the relay had %d sessions", n)
	}
}
