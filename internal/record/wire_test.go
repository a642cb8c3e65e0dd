package record_test

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

var update = flag.Bool("update", false, "write the golden files of testdata/wire")

// controls returns the control messages of the other golden files and their parsers, by file name.
func controls() map[string]controlMessage {
	position := record.Events()["command-order.json"].Order.Position
	inventory := control.Birth{
		Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"}, Public: []string{},
	}
	control.SetInventory(&inventory, control.Inventory{Release: "0.6.0", AppVersions: []string{"1.4.0"}, DeadLetters: 5})

	return map[string]controlMessage{
		"birth-inventory.json": controlCase(&inventory, control.ParseBirth),
		"receipt-waiting.json": controlCase(&record.Receipt{
			From: "hq", Epoch: 1767225700, DB: "9f2b6c1d0a4e", Items: []record.ReceiptItem{}, Waiting: &position, Resend: true,
		}, record.ParseReceipt),
		"receipt-release.json": controlCase(&record.Receipt{
			From: "edge-1", Epoch: 1767225600, DB: "2de382958536", Items: []record.ReceiptItem{}, Release: &position,
		}, record.ParseReceipt),
		"birth.json": controlCase(&control.Birth{Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme", "default"}, Public: []string{"billing"}}, control.ParseBirth),
		"will.json":  controlCase(&control.Birth{Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Tenants: []string{}, Public: []string{}}, control.ParseBirth),
		"birth-session.json": controlCase(&control.Birth{Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"}, Public: []string{},
			DB: "2de382958536", FirstEpoch: 1767000000, BackupEpoch: 1767000000, Session: "9f2b6c1d0a4e7788"}, control.ParseBirth),
		"birth-url.json": controlCase(&control.Birth{
			Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"},
			Public: []string{}, DB: "2de382958536", URL: "https://edge-1.example.com:8420",
		}, control.ParseBirth),
		"will-last.json": controlCase(&control.Birth{
			Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Tenants: []string{}, Public: []string{},
			DB: "2de382958536", Last: []control.LastEvent{{Branch: "01KE0Z3Q6V4W8N2M5T7R9X1Y3B", LSN: 9}},
		}, control.ParseBirth),
		"birth-direct.json": controlCase(&control.Birth{
			Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"},
			Public: []string{}, DB: "2de382958536", Direct: true,
		}, control.ParseBirth),
		"birth-problems.json": controlCase(&control.Birth{
			Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"},
			Public: []string{}, Problems: []control.Problem{{Check: "store", Status: "refusing", Reason: "the disk is full"}},
		}, control.ParseBirth),
		"birth-batch.json": controlCase(&control.Birth{
			Node: "edge-1", Instance: "5f1c", Epoch: 1767225600, ShipSeq: 812, Online: true, Tenants: []string{"acme"},
			Public: []string{}, DB: "2de382958536", Direct: true, BatchSeconds: 300,
		}, control.ParseBirth),
		"sync-poll.json": controlCase(&control.Sync{
			Fold: "wall", Ranges: []control.Range{}, Topics: "both", Check: 7, Round: 120,
			Consumes:  &control.Scope{Parts: []int{0, 1, 2}},
			Confirmed: []control.Confirmed{{Node: "edge-1", DB: "2de382958536", Epoch: 1767225600, Seqs: []int64{812, 0, 790}}},
		}, control.ParseSync),
		"sync-direct-ranges.json": controlCase(&control.Sync{
			Fold: "wall", Part: 12, Topics: "both",
			Ranges: []control.Range{{Node: "edge-1", Run: "order-9", Branch: record.Branch1, From: 2, To: 5, DB: "2de382958536"}},
		}, control.ParseSync),
		"sync-announce.json":    controlCase(&control.Sync{Fold: "wall", Ranges: []control.Range{}, Announce: true}, control.ParseSync),
		"receipt-announce.json": controlCase(&record.Receipt{From: "edge-1", Epoch: 1767225600, DB: "2de382958536", Announce: true, Items: []record.ReceiptItem{}}, record.ParseReceipt),
		"sync-all.json":         controlCase(&control.Sync{Fold: "wall", Ranges: []control.Range{}}, control.ParseSync),
		"sync-after.json":       controlCase(&control.Sync{Fold: "wall", After: []control.Cursor{{Node: "edge-1", Epoch: 1767225600, Seq: 800}}, Ranges: []control.Range{}}, control.ParseSync),
		"sync-ranges.json": controlCase(&control.Sync{Fold: "wall", Ranges: []control.Range{
			{Node: "edge-1", Run: "order-9", Branch: record.Branch1, From: 2, To: 5}, {Node: "edge-1", Run: record.NodeRun, Branch: record.Branch2, From: 7, To: 7, Mark: true},
		}}, control.ParseSync),
		"heads.json": controlCase(&control.Heads{Node: "edge-1", Epoch: 1767225600, After: 800, Seq: 812, Runs: []control.Head{
			{Run: "order-9", Branch: record.Branch1, Gen: 1, Epoch: 1767225600, EventLSN: 5},
			{Run: "order-9", Branch: record.Branch2, Gen: 2, Epoch: 1767225600, Parent: record.Branch1, ForkLSN: 2, Live: true, EventLSN: 4, RequeueSeq: 811},
		}}, control.ParseHeads),
		"sync-span.json": controlCase(&control.Sync{Fold: "wall", After: []control.Cursor{{Node: "edge-1", Epoch: 1767225600, Seq: 800}},
			Ranges: []control.Range{placeholder("0")}, Nodes: &control.NameSpan{From: "edge-1", Before: "edge-5"}, Paged: true}, control.ParseSync),
		"heads-more.json": controlCase(&control.Heads{Node: "edge-1", Epoch: 1767225600, After: 800, Seq: 805, More: true, Runs: []control.Head{
			{Run: "order-9", Branch: record.Branch1, Gen: 1, Epoch: 1767225600, Live: true, EventLSN: 5},
		}}, control.ParseHeads),
		"sync-topics.json": controlCase(&control.Sync{Fold: "wall", After: []control.Cursor{}, Ranges: []control.Range{}, Topics: "both"}, control.ParseSync),
		"sync-check.json":  controlCase(&control.Sync{Fold: "wall", Ranges: []control.Range{}, Topics: "both", Check: 0xffff}, control.ParseSync),
		"sync-status.json": controlCase(&control.Sync{Fold: "wall", Ranges: []control.Range{placeholder("0")}, Topics: "both", Probe: []string{"edge-2"},
			Consumes:  &control.Scope{Parts: []int{0, 1, 2}},
			Confirmed: []control.Confirmed{{Node: "edge-1", DB: record.DatabaseID("edge-1"), Epoch: 1767225600, Seqs: []int64{812, 0, control.Unchanged}}}}, control.ParseSync),
		"heads-probed.json": controlCase(&control.Heads{Node: "edge-2", Epoch: 1767225600, After: 90, Seq: 90, Runs: []control.Head{}, Probe: true, DB: record.DatabaseID("edge-2")}, control.ParseHeads),
		"heads-expired.json": controlCase(&control.Heads{Node: "edge-1", Epoch: 1767225600, After: 800, Seq: 805, Runs: []control.Head{}, DB: record.DatabaseID("edge-1"),
			Expired: record.Branch2, Gone: &control.Gone{Upto: record.Branch2, Except: []string{record.Branch1}}}, control.ParseHeads),
		"heads-partial.json": controlCase(&control.Heads{Node: "edge-1", Epoch: 1767225600, After: 800, Seq: 805, Runs: []control.Head{}, Partial: true}, control.ParseHeads),
		"answered.json":      controlCase(&control.Answered{Branch: record.Branch2, From: 3, To: 9}, control.ParseAnswered),
		"hole.json":          controlCase(&control.Hole{Branch: record.Branch2, Gen: 2, Epoch: 1767225600, Parent: record.Branch1, ForkLSN: 2, From: 3, To: 9}, control.ParseHole),
		"hole-name.json": controlCase(
			&control.Hole{Branch: record.Branch1, Gen: 1, Epoch: 1767225600, From: 1, To: 9, OriginalName: "Küche"}, control.ParseHole),
		"receipt.json": controlCase(&record.Receipt{From: "hq", Epoch: 1767225700, Items: []record.ReceiptItem{
			{Tenant: "default", Run: "order-9", Branch: record.Branch1, Ranges: [][2]int64{{4, 4}, {7, 9}}, Outcome: record.Stored},
			{Tenant: "default", Run: record.NodeRun, Branch: record.Branch2, Ranges: [][2]int64{{1, 1}}, Outcome: record.Conflict},
		}}, record.ParseReceipt),
	}
}

// placeholder returns the range that earlier folds add to a request on a shared topic.
func placeholder(run string) control.Range {
	return control.Range{Node: "-", Run: run, Branch: "00000000000000000000000000", From: 1, To: 1}
}

type controlMessage struct {
	message any // a pointer
	bytes   []byte
	parse   func([]byte) (any, error) // also returns a pointer
}

func controlCase[T any, P interface {
	*T
	Append([]byte) []byte
}](m P, parse func([]byte) (T, error)) controlMessage {
	return controlMessage{(*T)(m), m.Append(nil), func(b []byte) (any, error) {
		v, err := parse(b)
		return &v, err
	}}
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join(record.WireDir(t), name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s\n got %s\nwant %s", name, got, want)
	}
}

// The golden files have no trailing newline, because they hold the exact bytes on the wire.
func TestWireIsGolden(t *testing.T) {
	named := map[string]bool{"batch.zst": true, "batch-streamed.zst": true} // compressors differ, so these are only read
	for name, r := range record.Events() {
		named[name] = true
		b := r.AppendCloudEvent(nil)
		golden(t, name, b)
		got, err := record.ParseCloudEvent(b)
		if err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%s read back: %v\n got %+v\nwant %+v", name, err, got, r)
		}
	}
	for name, c := range controls() {
		named[name] = true
		golden(t, name, c.bytes)
		got, err := c.parse(c.bytes)
		if err != nil || !reflect.DeepEqual(got, c.message) {
			t.Errorf("%s read back: %v\n got %+v\nwant %+v", name, err, got, c.message)
		}
	}
	files, err := os.ReadDir(record.WireDir(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !named[f.Name()] {
			t.Errorf("golden file %s belongs to no message", f.Name())
		}
	}
}
