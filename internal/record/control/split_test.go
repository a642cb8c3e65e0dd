package control

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"postrider/internal/record"
)

var someBranch = strings.Repeat("7", 26)

// paddedName returns a distinct valid name of the given length, which must be at least 4.
func paddedName(i, length int) string { return fmt.Sprintf("%0*d", length, i) }

// overTheWire encodes a message, checks its size and parses it.
func overTheWire[M any](t *rapid.T, m interface{ Append([]byte) []byte }, parse func([]byte) (M, error)) M {
	payload := m.Append(nil)
	parsed, err := parse(payload)
	if err != nil || len(payload) > record.MaxControlBytes {
		t.Fatalf("%d bytes, %v: %s", len(payload), err, payload)
	}
	return parsed
}

// A fold that follows the cursor rule has received every head up to its cursor, after each part.
func TestSplitHeadsAdvanceTheCursorInSteps(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		length, share := rapid.IntRange(4, 64).Draw(t, "length"), rapid.SampledFrom([]int{1, 3, 50}).Draw(t, "branches per shipment")
		m := Heads{Node: paddedName(0, length), Epoch: math.MaxInt64, After: 90, Seq: 100_000, More: rapid.Bool().Draw(t, "more"), DB: record.DatabaseID("a")}
		for i := range rapid.IntRange(0, 150).Draw(t, "heads") {
			m.Runs = append(m.Runs, Head{Run: paddedName(i, length), Branch: someBranch, Gen: 1, EventLSN: math.MaxInt64, ShipSeq: int64(95 + i/share)})
		}
		parts, cursor, received := m.Split(), m.After, 0
		for i, part := range parts {
			part = overTheWire(t, &part, ParseHeads)
			for _, h := range part.Runs {
				if want := m.Runs[received]; h.Run != want.Run || part.Seq < want.ShipSeq {
					t.Fatalf("head %d is %s in a part up to %d, want %+v", received, h.Run, part.Seq, want)
				}
				received++
			}
			if part.After < cursor {
				t.Fatalf("part %d starts at %d, so the loss of the part that ended at %d would go unnoticed", i, part.After, cursor)
			}
			if part.After == cursor {
				cursor = part.Seq
			}
			if received < len(m.Runs) && m.Runs[received].ShipSeq <= cursor || part.More != (m.More && i == len(parts)-1) {
				t.Fatalf("part %d: cursor %d after %d heads, more %v", i, cursor, received, part.More)
			}
		}
		if cursor != m.Seq || received != len(m.Runs) {
			t.Fatalf("cursor %d after %d of %d heads", cursor, received, len(m.Runs))
		}
	})
}

func TestSplitKeepsEveryItem(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		n, length := rapid.IntRange(1, 500).Draw(t, "items"), rapid.IntRange(4, 64).Draw(t, "length")
		name := paddedName(0, length)
		request, birth := Sync{Fold: name}, Birth{Node: name, Instance: "i", Online: true}
		receipt := record.Receipt{From: name, Items: []record.ReceiptItem{{Tenant: name, Run: name, Branch: someBranch, Outcome: record.Duplicate}}}
		for i := range n {
			request.Ranges = append(request.Ranges, Range{Node: name, Run: paddedName(i, length), Branch: someBranch, From: 1, To: math.MaxInt64})
			birth.Tenants, birth.Public = append(birth.Tenants, paddedName(i, length)), append(birth.Public, paddedName(i, 4))
			receipt.Items[0].Ranges = append(receipt.Items[0].Ranges, [2]int64{math.MaxInt64 - int64(i), math.MaxInt64})
		}
		var ranges []Range
		for _, p := range request.SplitRanges() {
			ranges = append(ranges, overTheWire(t, &p, ParseSync).Ranges...)
		}
		var tenants, public []string
		for _, p := range birth.Split() {
			p = overTheWire(t, &p, ParseBirth)
			tenants, public = append(tenants, p.Tenants...), append(public, p.Public...)
		}
		var lsns [][2]int64
		for _, p := range receipt.Split() {
			for _, item := range overTheWire(t, &p, record.ParseReceipt).Items {
				lsns = append(lsns, item.Ranges...)
			}
		}
		if !slices.Equal(ranges, request.Ranges) || !slices.Equal(tenants, birth.Tenants) || !slices.Equal(public, birth.Public) || !slices.Equal(lsns, receipt.Items[0].Ranges) {
			t.Fatalf("%d ranges, %d tenants, %d agents and %d LSN ranges; want %d of each", len(ranges), len(tenants), len(public), len(lsns), n)
		}
	})
}

func TestLastEventsFitIntoTheState(t *testing.T) {
	t.Parallel()
	events := slices.Repeat([]LastEvent{{Branch: someBranch, LSN: math.MaxInt64}}, 500)
	m := Birth{Node: paddedName(0, 64), Instance: "i"}
	m.SetLast(events)

	payload := m.Append(nil)
	if got, err := ParseBirth(payload); err != nil || len(payload) > record.MaxControlBytes || len(got.Last) < 50 {
		t.Errorf("%d events in %d bytes: %v", len(got.Last), len(payload), err)
	}
}
