package outbox

import (
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// A fast receiver's receipt can arrive before the relay has stored the command's PUBACK.
func TestReceiptThatOvertakesThePubackCounts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		from      string
		announced int64 // the epoch that n2 announces between its receipt and the PUBACK
		receipts  int64
	}{
		"from the receiver":     {"n2", 7, 2},
		"from another node":     {"n3", 7, 0},
		"from before a restore": {"n2", 8, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			root := b.root("a")
			b.add(root, command("r"), command("r"))
			item := record.ReceiptItem{Tenant: "a", Run: "r0", Ranges: [][2]int64{{1, 3}}, Outcome: record.Stored}
			if err := b.store.Get(t.Context(), "SELECT ulid FROM branch", nil, &item.Branch); err != nil {
				t.Fatal(err)
			}
			if _, err := b.Receipted(t.Context(), &record.Receipt{From: c.from, Epoch: 7, Items: []record.ReceiptItem{item}}); err != nil {
				t.Fatal(err)
			}
			if _, _, err := b.ReceiverAnnounced(t.Context(), &control.Birth{Node: "n2", Epoch: c.announced, Online: true}); err != nil {
				t.Fatal(err)
			}
			b.add(root, command("r")) // it did not exist yet, so the receipt cannot cover it
			b.shipAll(t, b.lease())
			receipts, waiting := b.queryInt("SELECT count(*) FROM receipt"), b.queryInt("SELECT count(*) FROM unreceipted")
			if receipts != c.receipts || waiting != 3-c.receipts || len(b.early.list) > 0 {
				t.Errorf("%d of 3 commands have a receipt, want %d; %d await one; %d receipts are still kept", receipts, c.receipts, waiting, len(b.early.list))
			}
		})
	}
}
