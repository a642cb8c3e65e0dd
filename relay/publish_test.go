package relay_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/test/testkit"
	"postrider/relay"
)

// Each kind of record is published to the right topic with the right encoding.
func TestRecordsGoToTheirTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.submit("mixed", "go", "1", runKey{"t", "r"})
		conn := newFakeConn(ack)
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		testkit.Eventually(t, "all records are published", func() bool { return conn.published() == 4 })
		conn.mu.Lock()
		defer conn.mu.Unlock()
		events := record.Topics{Root: root}.Events("t", nodeName, "r")
		if e := conn.sent[1]; e.topic != events || e.retain || !strings.HasSuffix(e.payload, `"data":{"a": 0.10}}`) {
			t.Errorf("event: %+v", e)
		}
		c := conn.sent[2]
		r, err := record.ParseCloudEvent([]byte(c.payload))
		if err != nil || c.topic != root+"/v1/t/nodes/hq/inbox/n1" || c.retain || r.Kind != record.Command || r.ToAgent != "billing" || r.ToRun != "inv-7" ||
			r.InputID != "pr:"+nodeName+"/t/r/c-1" || r.Hops != 1 || r.LSN != 3 {
			t.Errorf("command: %+v, %+v, %v", c, r, err)
		}
		if m := conn.sent[3]; m.topic != "plant/lamp/set" || !m.retain || m.payload != "\x00\xff" {
			t.Errorf("message: %+v", m)
		}
	})
}

func TestWindowLimitsRecordsInFlight(t *testing.T) {
	t.Parallel()
	for _, window := range []int{1, 7} {
		t.Run(fmt.Sprint(window), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { windowBounds(t, window) })
		})
	}
}

func windowBounds(t *testing.T, window int) {
	n := newNodeWithBacklog(t)
	conn := newFakeConn(withhold)
	n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{Window: window, AckTimeout: time.Hour, Grace: time.Millisecond}))
	testkit.Eventually(t, "the window is full", func() bool { return conn.published() == window })
	for total := int(n.stats().Pending); conn.published() < total; {
		released := conn.release()
		testkit.Eventually(t, "more is published", func() bool { return conn.published() > released })
		synctest.Wait()
		if open := conn.published() - released; open > window {
			t.Fatalf("%d records in flight in a window of %d", open, window)
		}
	}
	conn.release()
	n.awaitShipped()
}

// If reading ahead fails just after a rewind, that batch is neither sent nor acknowledged. The records that the failed read
// had passed are read again.
func TestFailedReadAheadLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, keys := newNode(t), someRuns(1, 20)
		n.feed(keys, 40, "go")
		n.awaitStatus(keys, "idle")
		// Make the read of the very last record fail with an integer overflow. The sizes of the first batches vary, but
		// the record one full batch earlier is always in the batch before it.
		const fullBatch = 512
		gate := int(n.count("SELECT count(*) FROM outbox")) - 1 - fullBatch
		n.write(`INSERT INTO dead (branch, lsn, reason, attempts, first_us, last_us)
			SELECT id, head_lsn, 'expired', 0, 0, 0 FROM branch ORDER BY backlog_id DESC LIMIT 1`)
		n.write("ALTER TABLE dead RENAME TO hidden")
		n.write("CREATE VIEW dead AS SELECT * FROM hidden WHERE abs(-9223372036854775807 - 1 + attempts) > 0")
		arrived, release := make(chan struct{}), make(chan struct{})
		conn := newFakeConn(func(i int, _ string, _ []byte) error {
			if i == gate {
				arrived <- struct{}{}
				<-release
			}
			return nil
		})
		reg := prometheus.NewRegistry()
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{AckTimeout: time.Hour, Metrics: reg}))
		testkit.Receive(t, "the relay reaches the gate", arrived)
		synctest.Wait() // the next batch has been read
		n.write("DELETE FROM hidden")
		n.write("UPDATE meta SET rewinds = rewinds + 1")
		close(release)
		n.awaitShipped()
		if metricValue(t, reg, "postrider_relay_restarts_total", "other") == 0 {
			t.Error("test setup: no read failed")
		}
		distinct := map[string]bool{}
		conn.mu.Lock()
		defer conn.mu.Unlock()
		for _, d := range conn.sent {
			distinct[d.topic+" "+d.payload] = true
		}
		if all := n.count("SELECT count(*) FROM outbox"); int64(len(distinct)) != all {
			t.Errorf("%d records are marked as shipped, but %d distinct records were sent", all, len(distinct))
		}
	})
}

// An instruction to a device must not arrive days late. An expired message is counted but not sent, and later records are sent.
func TestExpiredMessageIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.submit("mixed", "expiring", "1", runKey{"t", "r"})
		n.awaitStatus([]runKey{{"t", "r"}}, "idle")
		<-time.After(time.Second)
		conn := newFakeConn(ack)
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		n.awaitShipped()
		topics := conn.topics()
		events := record.Topics{Root: root}.Events("t", nodeName, "r")
		if want := []string{events, "plant/late"}; !slices.Equal(topics, want) {
			t.Errorf("sent to %v, want %v", topics, want)
		}
		if s := n.stats(); s.Expired != 1 || s.Shipped != 2 || s.Pending != 0 {
			t.Errorf("%+v", s)
		}
		if c := n.count("SELECT count(*) FROM record_state WHERE state = 'expired' AND destination = 'plant/lamp/set'"); c != 1 {
			t.Error("the message is not in state expired")
		}
	})
}

// Expiry is checked when a message is published, not when it is read, because it may have waited for room in the window.
func TestMessageThatExpiresAfterBeingReadIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const soon = 300 * time.Millisecond
		n := newNodeWith(t, func(context.Context, agent.Step) (agent.Effects, error) {
			return agent.Effects{Events: []agent.Event{{Type: "e"}}, Messages: []agent.Message{{Topic: "plant/lamp/set", ExpiresIn: soon}}}, nil
		})
		n.feed([]runKey{{"t", "r"}}, 1, "go")
		n.awaitStatus([]runKey{{"t", "r"}}, "idle")
		conn := newFakeConn(func(_ int, topic string, _ []byte) error {
			if topic == "plant/lamp/set" {
				t.Error("an expired message was sent")
			}
			<-time.After(soon) // the message was committed earlier, so it has expired after this wait
			return nil
		})
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		n.awaitShipped()
		if s := n.stats(); s.Expired != 1 {
			t.Errorf("%+v", s)
		}
	})
}

// The first record of a new run does not wait for a large or held backlog: at most two batches are published before it.
func TestNewRunShipsWithinTwoBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNodeWith(t, bulkStep)
		old := []runKey{{"t", "held"}}
		for i := range 30 { // one round over these runs takes more than two batches
			old = append(old, runKey{"t", fmt.Sprint("run", i)})
		}
		n.feed(old, 1, "go")
		n.awaitStatus(old, "idle")
		n.write("UPDATE branch SET hold_us = ? WHERE run = (SELECT id FROM run WHERE name = 'held')", n.store.SteadyUS()+time.Hour.Microseconds())
		const batch, begins = 512, 100
		var first atomic.Int64 // position of the new run's first record
		conn := newFakeConn(func(i int, topic string, _ []byte) error {
			if i == begins {
				n.feed([]runKey{{"t", "new"}}, 1, "go")
				n.awaitStatus([]runKey{{"t", "new"}}, "idle")
			}
			if strings.HasSuffix(topic, "/new") {
				first.CompareAndSwap(0, int64(i))
			}
			return nil
		})
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		testkit.Eventually(t, "everything except the held branch is shipped", func() bool { return n.stats().Pending == 200+1 })
		if got := first.Load(); got <= begins || got > begins+2*batch {
			t.Errorf("the new run's first record was published at position %d, want within two batches after %d", got, begins)
		}
	})
}

// A record that a rewind withheld individually, as it does with a handed-over input, is not sent. The shipped mark advances
// past it.
func TestWithheldRecordIsSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.submit("mixed", "go", "1", runKey{"t", "r"})
		n.awaitStatus([]runKey{{"t", "r"}}, "idle")
		if changed := n.write("UPDATE outbox SET withheld_us = ? WHERE kind = ?", n.store.NowUS(), record.Command); changed != 1 {
			t.Fatalf("updated %d commands, want 1", changed)
		}
		conn := newFakeConn(ack)
		n.runRelay(newFakeRelay(n, dialTo(conn), relay.Options{}))
		n.awaitShipped()
		topics := conn.topics()
		events := record.Topics{Root: root}.Events("t", nodeName, "r")
		if want := []string{events, events, "plant/lamp/set"}; !slices.Equal(topics, want) { // the command was before the message
			t.Errorf("sent to %v, want %v", topics, want)
		}
		if c := n.count("SELECT count(*) FROM branch WHERE shipped = 4 AND exportable = 4"); c != 1 {
			t.Error("the shipped mark did not advance past the withheld record")
		}
	})
}
