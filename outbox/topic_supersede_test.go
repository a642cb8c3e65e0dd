package outbox

import (
	"context"
	"fmt"
	"testing"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

func retainedMessage(topic string) record.Record {
	r := message(topic)
	r.Retain = true
	return r
}

// pendingOf returns the pending records of a branch.
func (b *fixture) pendingOf(branch int64) (items []Item) {
	for _, it := range b.drainAll(&Cursor{}, Window) {
		if it.Branch == branch {
			items = append(items, it)
		}
	}
	return items
}

// shipBranch acknowledges the pending records of a branch. Unless track is set, it does so as an earlier version did.
func (b *fixture) shipBranch(fence, branch int64, track bool) {
	b.t.Helper()
	items := b.pendingOf(branch)
	s := shippedUpTo(items[len(items)-1])
	for _, it := range items {
		if it.Retain && track {
			s.Retained = append(s.Retained, Retained{it.Topic, it.ID})
		}
	}
	if err := b.Ack(context.Background(), fence, []Shipped{s}); err != nil {
		b.t.Fatalf("ack: %v", err)
	}
}

// superseded decides as the relay does, and also returns the number of calls of TrackShipped.
func (b *fixture) superseded(fence int64, it Item) (yes bool, batches int) {
	b.t.Helper()
	for ; ; batches++ {
		order, err := b.RetainedOrder(context.Background(), &it)
		if err == nil && !order.Incomplete {
			return order.Superseded(), batches
		}
		if err == nil {
			err = b.TrackShipped(context.Background(), fence)
		}
		if err != nil {
			b.t.Fatalf("order of record %d: %v", it.ID, err)
		}
	}
}

// Only the records after the oldest pending message are read, once, and only those with a PUBACK count.
func TestShipmentsOfAnEarlierVersionSupersede(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	fence := b.lease()
	history, older, filler, later, unsent := b.root("t"), b.root("t"), b.root("t"), b.root("t"), b.root("t")
	b.bulk(history, 3*trackBatch)
	b.exec("UPDATE branch SET shipped = head_lsn WHERE id = ?", history)
	b.add(older, retainedMessage("shipped"), retainedMessage("expired"), retainedMessage("plain"), retainedMessage("pending"))
	b.add(later, retainedMessage("shipped"), retainedMessage("expired"), message("plain"))
	b.add(unsent, retainedMessage("pending"))
	b.shipBranch(fence, later, false)
	b.write(func(ctx context.Context, tx *sqlite.Tx) error {
		return markSkipped(ctx, tx, later, []int64{2}, "expired")
	})
	items := b.pendingOf(older)
	b.bulk(filler, trackBatch)
	b.exec("UPDATE meta SET untracked_id = (SELECT max(id) FROM outbox)")
	for i, it := range items {
		wantBatches := map[int]int{0: 2}[i]
		if yes, batches := b.superseded(fence, it); yes != (it.Topic == "shipped" || it.Topic == "plain") || batches != wantBatches {
			t.Errorf("topic %s: superseded is %v after %d batches, want %d batches", it.Topic, yes, batches, wantBatches)
		}
	}
}

// Messages that are shipped again are ordered like new ones: only those that stay shipped supersede them.
func TestReshipResetsTheOrderOfRetainedMessages(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	fence := b.lease()
	again, other := b.root("t"), b.root("t")
	b.add(again, event("1"), retainedMessage("own"), retainedMessage("own"), retainedMessage("shared"))
	b.add(other, retainedMessage("shared"))
	b.shipBranch(fence, other, true)
	b.shipBranch(fence, again, true)
	b.exec("DELETE FROM retained WHERE topic = 'shared'") // pruned
	if _, err := b.Reship(t.Context(), func(context.Context, record.BranchKey) (int64, error) { return 0, nil }); err != nil {
		t.Fatal(err)
	}
	items := b.pendingOf(again)
	if len(items) != 4 {
		t.Fatalf("%d records are pending again, want 4", len(items))
	}
	for _, it := range items[1:] {
		if yes, _ := b.superseded(fence, it); yes != (it.Topic == "shared") {
			t.Errorf("record %d on topic %s: superseded is %v", it.LSN, it.Topic, yes)
		}
	}
}

func TestPruneKeepsOnlyTheTopicsThatAreNeeded(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	fence := b.lease()
	dead, many, stuck := b.root("t"), b.root("t"), b.root("t")
	b.add(dead, retainedMessage("topic/0"))
	b.write(func(ctx context.Context, tx *sqlite.Tx) error { return Bury(ctx, tx, dead, 1, 1, false) })
	b.shipBranch(fence, dead, false)
	var messages []record.Record
	for i := range 2 * pruneBatch {
		messages = append(messages, retainedMessage(fmt.Sprint("topic/", i)))
	}
	b.add(many, messages...)
	b.fill(stuck, 1)
	b.add(many, retainedMessage("recent"))
	b.shipBranch(fence, many, true)
	expect := func(when string, want int64) {
		t.Helper()
		for removed := 1; removed > 0; {
			var err error
			if removed, err = PruneRetained(t.Context(), b.store); err != nil || removed > pruneBatch {
				t.Fatalf("%s: removed %d rows at once: %v", when, removed, err)
			}
		}
		if got := b.queryInt("SELECT count(*) FROM retained"); got != want {
			t.Errorf("%s: %d topics are left, want %d", when, got, want)
		}
	}
	expect("with a dead letter and a pending record", 2)
	b.fill(stuck, 2*chain.BlockSize)
	b.exec("UPDATE branch SET shipped = ? WHERE id = ?", chain.BlockSize, stuck)
	expect("when the backlog has moved on without ending", 1)
	b.exec("UPDATE dead SET dropped_us = 1")
	expect("when the dead letter is dropped", 0)
}
