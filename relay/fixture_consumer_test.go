package relay_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
	"postrider/outbox"
	"postrider/relay"
)

// Sync intervals of a fold.
const (
	syncFast   = 100 * time.Millisecond
	syncNormal = time.Second
	syncNever  = 24 * time.Hour
)

func (c *consumer) count(query string) (n int64) {
	c.t.Helper()
	if err := c.Reader().QueryRowContext(c.t.Context(), query).Scan(&n); err != nil {
		c.t.Fatal(err)
	}
	return n
}

// consumer is a fold that a test subscribes to a broker.
type consumer struct {
	t *testing.T
	*fold.Fold
}

// showAll returns the fold's JSON for each run.
func (c *consumer) showAll(keys []runKey) map[runKey]string {
	c.t.Helper()
	all := map[runKey]string{}
	for _, k := range keys {
		shown, err := c.Show(c.t.Context(), k.tenant, k.run, "")
		if err != nil {
			c.t.Fatalf("show %v: %v", k, err)
		}
		all[k] = string(shown.AppendJSON(nil))
	}
	return all
}

// check requires the fold to hold exactly want, with each record once and no gaps or conflicts.
func (c *consumer) check(keys []runKey, want map[runKey]string, events int) {
	c.t.Helper()
	testkit.Eventually(c.t, "the fold has all events", func() bool { return c.count("SELECT count(*) FROM record") >= int64(events) })
	v := c.verify()
	if v.Records != int64(events) || v.Gaps != 0 || v.Parked != 0 || v.Conflicts != 0 {
		c.t.Errorf("fold has %d records, %d gaps, %d parked, %d conflicts; %d records were exported", v.Records, v.Gaps, v.Parked, v.Conflicts, events)
	}
	got := c.showAll(keys)
	for _, k := range keys {
		if got[k] != want[k] {
			c.t.Errorf("run %v folded to\n%s\nsingle delivery gives\n%s", k, got[k], want[k])
		}
	}
}

func (c *consumer) verify() *fold.Verification {
	c.t.Helper()
	v, err := c.Verify(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// subscribe creates the fold's session at the broker, which queues events until the subscriber runs. With syncNever the fold
// sends no probes either, so it does not report a relay without a receiver as silent, however long the test takes.
func (c *consumer) subscribe(broker string, syncInterval time.Duration) *fold.Subscriber {
	c.t.Helper()
	sub, err := fold.NewSubscriber(c.Fold, fold.SubscriberOptions{Broker: relay.MQTTOptions(broker, ""), Topics: record.Topics{Root: root},
		AskEvery: syncInterval, CheckEvery: max(syncInterval, time.Second), MaxBackoff: 100 * time.Millisecond})
	if err == nil {
		err = sub.Announce(c.t.Context())
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return sub
}

// consume subscribes the fold and runs it.
func (c *consumer) consume(broker string, syncInterval time.Duration) (stop func()) {
	c.t.Helper()
	sub := c.subscribe(broker, syncInterval)
	stop = start(c.t, sub.Run)
	awaitHealthy(c.t, sub)
	return stop
}

func newFold(t *testing.T) *consumer { return newNamedFold(t, "consumer") }

func newNamedFold(t *testing.T, name string) *consumer {
	t.Helper()
	f, err := fold.Open(t.Context(), filepath.Join(t.TempDir(), "fold.db"), fold.Options{Name: name, Store: sqlite.Options{Create: true}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return &consumer{t, f}
}

// apply folds events in batches, in the order in which a consumer received them.
func apply(t *testing.T, f *consumer, events []record.Record, batch int) {
	t.Helper()
	for len(events) > 0 {
		part := events[:min(batch, len(events))]
		events = events[len(part):]
		arrived := make([]fold.Arrived, len(part))
		for i, r := range part {
			arrived[i] = fold.Arrived{Record: r}
		}
		if _, err := f.Apply(t.Context(), arrived); err != nil {
			t.Fatal(err)
		}
	}
}

// referenceFold folds the node's events once each, in order and one at a time. Every other delivery must give the same
// result. It reads the backlog, so nothing may have been shipped yet.
func (n *node) referenceFold(keys []runKey) (folded map[runKey]string, events int) {
	n.t.Helper()
	f := newFold(n.t)
	var cursor outbox.Cursor
	topics := record.Topics{Root: root}
	for {
		items, err := n.box.Drain(n.ctx, "", &cursor, 100)
		if err != nil {
			n.t.Fatal(err)
		}
		if len(items) == 0 {
			break
		}
		for i := range items {
			if items[i].Kind != record.Event {
				continue
			}
			events++
			one := []fold.Arrived{fold.Arrive(topics, topics.Of(&items[i].Record), items[i].AppendCloudEvent(nil))}
			if r, err := f.Apply(n.ctx, one); err != nil || r.Stored != 1 {
				n.t.Fatalf("apply: %+v, %v", r, err)
			}
		}
	}
	return f.showAll(keys), events
}

// tap is a plain MQTT consumer that records every delivery in order of arrival.
type tap struct {
	t      *testing.T
	mu     sync.Mutex
	events []record.Record
}

// collect records events until the connection or ctx ends.
func (tp *tap) collect(ctx context.Context, sub *mqtt.Subscriber) {
	for {
		var m mqtt.Message
		select {
		case m = <-sub.C():
		case <-sub.Lost():
			return
		case <-ctx.Done():
			return
		}
		if r, err := record.ParseCloudEvent(m.Payload); err == nil {
			tp.mu.Lock()
			tp.events = append(tp.events, r)
			tp.mu.Unlock()
		}
		m.Ack()
	}
}

func (tp *tap) seen() []record.Record {
	tp.mu.Lock()
	defer tp.mu.Unlock()
	return slices.Clip(tp.events)
}

// awaitEvents waits until n distinct records have arrived.
func (tp *tap) awaitEvents(n int) []record.Record {
	tp.t.Helper()
	testkit.Eventually(tp.t, fmt.Sprintf("the consumer has %d records", n), func() bool { return len(firstDeliveries(tp.seen())) >= n })
	return tp.seen()
}

func newTap(t *testing.T, broker string) *tap {
	t.Helper()
	tp := &tap{t: t}
	sub, err := mqtt.Subscribe(t.Context(), relay.MQTTOptions(broker, "tap"), mqtt.Subscription{Filters: []string{root + "/v1/#", "plant/#"}})
	if err != nil {
		t.Fatal(err)
	}
	start(t, func(ctx context.Context) error {
		defer sub.Close()
		tp.collect(ctx, sub)
		return sub.Err()
	})
	return tp
}

type recordKey struct {
	key record.BranchKey
	lsn int64
}

// firstDeliveries keeps the first delivery of each record.
func firstDeliveries(events []record.Record) (firsts []record.Record) {
	seen := map[recordKey]bool{}
	for _, r := range events {
		if k := (recordKey{r.Key, r.LSN}); !seen[k] {
			seen[k] = true
			firsts = append(firsts, r)
		}
	}
	return firsts
}

// checkOrder requires first deliveries to be in LSN order within each branch, and in lineage order within each run.
func checkOrder(t *testing.T, n *node, keys []runKey, events []record.Record) {
	t.Helper()
	place := map[recordKey]int{}
	last := map[record.BranchKey]int64{}
	stretches := map[record.BranchKey]int{}
	firsts := firstDeliveries(events)
	for i, r := range firsts {
		if r.LSN <= last[r.Key] {
			t.Errorf("branch %v: record %d arrived after record %d", r.Key, r.LSN, last[r.Key])
		}
		last[r.Key] = r.LSN
		place[recordKey{r.Key, r.LSN}] = i
		if i == 0 || firsts[i-1].Key != r.Key {
			stretches[r.Key]++
		}
	}
	interleaved := 0
	for _, n := range stretches {
		if n > 1 {
			interleaved++
		}
	}
	if interleaved < len(keys)/2 {
		t.Errorf("only %d of %d branches were interleaved with others, too few to test the order", interleaved, len(stretches))
	}
	for _, k := range keys {
		before := -1
		for _, r := range n.lineage(k).Records {
			at, ok := place[recordKey{record.BranchKey{Tenant: k.tenant, Run: k.run, Branch: r.Branch}, r.LSN}]
			if !ok {
				t.Errorf("run %v: record %d of branch %s never arrived", k, r.LSN, r.Branch)
			} else if at < before {
				t.Errorf("run %v: record %d of branch %s arrived before its predecessor in the lineage", k, r.LSN, r.Branch)
			}
			before = at
		}
	}
}
