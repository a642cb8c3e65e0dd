package outbox

import (
	"slices"
	"testing"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// shipAll acknowledges all pending records as a relay does, so that their commands await receipts.
func (b *fixture) shipAll(t *testing.T, fence int64) {
	t.Helper()
	for _, it := range b.drainAll(&Cursor{}, 1000) {
		s := shippedUpTo(it)
		if it.Kind == record.Command {
			s.Commands = []Awaited{{it.LSN, it.ToNode}}
		}
		if err := b.Ack(t.Context(), fence, []Shipped{s}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnreceiptedCommands(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	root := b.root("a")
	late := command("r")
	late.Expires = b.store.SteadyUS() + time.Hour.Microseconds()
	b.add(root, event("1"), command("r"), command("r"), late, command("r"), command("r"))
	fence := b.lease()
	b.shipAll(t, fence)
	due := func() (lsns, over []int64) {
		t.Helper()
		list, err := b.Unreceipted(t.Context(), 100)
		if err != nil {
			t.Fatal(err)
		}
		for _, u := range list {
			if lsns = append(lsns, u.LSN); u.Over {
				over = append(over, u.LSN)
			} else if u.InputID != "pr:x" || u.ToNode != "n2" || u.Key.Run != "r0" || string(u.Data) != "{}" {
				t.Errorf("command %+v", u)
			}
		}
		if err := b.SentAgain(t.Context(), fence, list); err != nil {
			t.Fatal(err)
		}
		slices.Sort(lsns)
		return lsns, over
	}
	soon := func() { b.exec("UPDATE unreceipted SET next_us = 0") }
	if got, _ := due(); len(got) != 0 {
		t.Errorf("due immediately after shipping: %v, want none", got)
	}
	soon()
	if got, over := due(); !slices.Equal(got, []int64{2, 3, 4, 5, 6}) || len(over) != 0 {
		t.Errorf("got due %v and over %v, want 2 to 6 and none", got, over)
	}
	if got, _ := due(); len(got) != 0 {
		t.Errorf("due immediately after a resend: %v, want none", got)
	}
	for range 10 {
		soon()
		due()
	}
	if wait := b.queryInt("SELECT max(next_us) FROM unreceipted") - b.store.SteadyUS(); wait > receiptBackoff.Max.Microseconds() || wait < receiptBackoff.Max.Microseconds()/2 {
		t.Errorf("the longest retry delay is %d µs, want between half the maximum backoff and the maximum", wait)
	}

	list := func() (lsns []int64) {
		t.Helper()
		all, _, err := b.List(t.Context(), Filter{States: []string{"unreceipted"}, Limit: 10})
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range all {
			lsns = append(lsns, l.LSN)
		}
		return lsns
	}
	if got := list(); len(got) != 0 {
		t.Errorf("listed as unreceipted before the timeout: %v", got)
	}
	b.exec("UPDATE unreceipted SET since_us = since_us - 7200000000 WHERE lsn = 3")
	if err := b.SetReceiptTimeout(t.Context(), fence, time.Hour); err != nil {
		t.Fatal(err)
	}
	if got := list(); !slices.Equal(got, []int64{3}) {
		t.Errorf("listed as unreceipted: %v, want [3]", got)
	}

	// A receipt from the receiver ends the wait. A receipt from another node does not.
	key := record.ReceiptItem{Tenant: "a", Run: "r0", Branch: "01J00000000000000000000001", Ranges: [][2]int64{{1, 3}}, Outcome: record.Stored}
	if err := b.store.Get(t.Context(), "SELECT ulid FROM branch", nil, &key.Branch); err != nil {
		t.Fatal(err)
	}
	const db = "0123456789ab"
	for from, want := range map[string]int{"n3": 0, "n2": 2} {
		receipt := &record.Receipt{From: from, DB: db, Epoch: 7, Items: []record.ReceiptItem{key}}
		if n, err := b.Receipted(t.Context(), receipt); n != want || err != nil {
			t.Errorf("applied %d receipts from %s, error %v", n, from, err)
		}
	}
	soon()
	if got, _ := due(); !slices.Equal(got, []int64{4, 5, 6}) {
		t.Errorf("due without a receipt: %v", got)
	}

	// Expired and rewound commands are not resent.
	b.exec("UPDATE outbox SET expires_us = 1000000 WHERE lsn = 4")
	b.exec("UPDATE meta SET unchecked_id = 4") // the edit would otherwise count as damage
	b.rewind(root, 5)
	soon()
	if got, over := due(); !slices.Equal(got, []int64{4, 5, 6}) || !slices.Equal(over, []int64{4, 6}) {
		t.Errorf("got due %v and over %v, want [4 5 6] and [4 6]", got, over)
	}
	soon()
	if got, _ := due(); !slices.Equal(got, []int64{5}) {
		t.Errorf("due after the expired and rewound commands were removed: %v, want [5]", got)
	}

	// A receiver with a higher epoch may have lost all the commands.
	for epoch, want := range []int64{7: 0, 8: 2, 9: 0} {
		if epoch < 7 {
			continue
		}
		state := &control.Birth{Node: "n2", DB: db, Epoch: int64(epoch), Online: true}
		if n, _, err := b.ReceiverAnnounced(t.Context(), state); n != want || err != nil {
			t.Errorf("epoch %d: %d commands scheduled for resend, error %v", epoch, n, err)
		}
	}
	if got, _ := due(); !slices.Equal(got, []int64{2, 3}) {
		t.Errorf("due after the receiver's restore: %v, want [2 3]", got)
	}
}
