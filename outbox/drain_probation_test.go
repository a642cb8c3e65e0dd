package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"postrider/internal/record"
)

func (b *fixture) suspect(all bool) *Item {
	b.t.Helper()
	it, err := b.Suspect(context.Background(), all)
	if err != nil {
		b.t.Fatalf("suspect: %v", err)
	}
	return it
}

func (b *fixture) tried(fence int64, it *Item, o Trial) (dead bool) {
	b.t.Helper()
	dead, err := b.Tried(context.Background(), fence, it, o)
	if err != nil {
		b.t.Fatalf("tried: %v", err)
	}
	return dead
}

// states returns the states of a branch's records in LSN order.
func (b *fixture) states(branch int64) (list []string) {
	b.t.Helper()
	rows, err := b.store.Reader().Query("SELECT v.state FROM record_state v JOIN outbox o ON o.id = v.id WHERE o.branch = ? ORDER BY o.lsn", branch)
	if err != nil {
		b.t.Fatalf("%v", err)
	}
	defer rows.Close()
	for rows.Next() {
		var s string
		if err := rows.Scan(&s); err != nil {
			b.t.Fatalf("%v", err)
		}
		list = append(list, s)
	}
	return list
}

// A dead event is replaced by its mark, and a dead command or message is skipped. The branch continues in both cases.
func TestDeadRecordIsReplaced(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ctx := t.Context()
	branch := b.root("t")
	b.add(branch, event("1"), event("2"), message("lamp"), event("4"))
	fence := b.lease()
	strike := Trial{Cause: "it closes", Strike: true, Limit: 2}
	for _, lsn := range []int64{2, 3} {
		if err := b.Ack(ctx, fence, []Shipped{shippedUpTo(b.drain(new(Cursor), 1)[0])}); err != nil {
			t.Fatal(err)
		}
		if err := b.Failed(ctx, fence, []int64{branch}, "first", time.Now()); err != nil {
			t.Fatal(err)
		}
		if err := b.Hold(ctx, fence, branch, lsn+1); err != nil || b.suspect(true) != nil {
			t.Errorf("Hold applied to a record that is not the first pending one (error: %v)", err)
		}
		if err := b.Hold(ctx, fence, branch, lsn); err != nil {
			t.Fatal(err)
		}
		it := b.suspect(false)
		if it == nil || it.LSN != lsn || it.Deliveries != 1 || it.IsMark() {
			t.Fatalf("on probation: %+v", it)
		}
		if _, err := b.Tried(ctx, fence-1, it, strike); !errors.Is(err, ErrFenced) {
			t.Errorf("Tried under an older lease: got %v, want ErrFenced", err)
		}
		if b.tried(fence, it, Trial{Cause: "outage", Limit: 1}) || b.tried(fence, it, strike) {
			t.Error("dead-lettered before reaching the limit")
		}
		if !b.tried(fence, it, strike) {
			t.Fatal("not dead-lettered after the last failed delivery")
		}
		if b.tried(fence, it, strike) || b.suspect(true) != nil {
			t.Error("the record is still on probation after being dead-lettered")
		}
	}
	items := b.drainAll(new(Cursor), 10)
	if len(items) != 2 || !items[0].Withheld || items[1].LSN != 4 || items[1].Withheld {
		t.Fatalf("after the message: %+v", items)
	}
	if err := b.Ack(ctx, fence, []Shipped{shippedUpTo(items[1])}); err != nil {
		t.Fatal(err)
	}
	if got := b.states(branch); !slices.Equal(got, []string{"shipped", "dead", "dead", "shipped"}) {
		t.Errorf("states %v", got)
	}
	if s, err := b.Stats(ctx, ""); err != nil || s.Dead != 2 || s.Shipped != 2 || s.Pending != 0 {
		t.Errorf("%+v, %v", s, err)
	}
	list, _, err := b.List(ctx, Filter{States: []string{"dead"}, Limit: 10})
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range list {
		if l.Deliveries != 4 || l.Attempts != 2 || l.FirstError != "first" || l.LastError != "it closes" || l.DiedUS == 0 {
			t.Errorf("listed: %+v", l)
		}
	}
	// Drain the records again, as after Reship. The same mark appears at the same LSN.
	b.exec("UPDATE branch SET shipped = 1")
	mark := b.drainAll(new(Cursor), 10)[0]
	var dead record.Dead
	err = json.Unmarshal(mark.Data, &dead)
	if err != nil || !mark.IsMark() || mark.LSN != 2 || mark.PrevLSN != 1 || dead.Type != "e" || dead.Attempts != 2 || dead.LastError != "it closes" {
		t.Errorf("mark %+v with %+v, %v", mark, dead, err)
	}
}

// The runtime's own events are retried indefinitely, because consumers need them to follow a run.
func TestRuntimeEventsAreNeverDeadLettered(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	branch := b.root("t")
	b.add(branch, eventOfType(record.TypeBranchOpened))
	fence := b.lease()
	if err := b.Hold(t.Context(), fence, branch, 1); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if b.tried(fence, b.suspect(false), Trial{Cause: "x", Strike: true, Limit: 1}) {
			t.Fatal("a runtime event was dead-lettered")
		}
	}
}

// The record that has waited longest for its next trial goes first, and no record is returned before it is due.
func TestRecordsOnProbationAreTriedRoundRobin(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	fence := b.lease()
	for range 3 {
		branch := b.root("t")
		b.fill(branch, 2)
		if err := b.Hold(t.Context(), fence, branch, 1); err != nil {
			t.Fatal(err)
		}
	}
	var order []string
	for i := range 7 {
		it := b.suspect(false)
		if i == 6 {
			b.tried(fence, it, Trial{Cause: "x", Pause: time.Hour})
			it = b.suspect(false)
		}
		order = append(order, fmt.Sprint(it.Branch))
		b.tried(fence, it, Trial{Cause: "x"})
	}
	if want := []string{"1", "2", "3", "1", "2", "3", "2"}; !slices.Equal(order, want) {
		t.Errorf("got trial order %v, want %v", order, want)
	}
}
