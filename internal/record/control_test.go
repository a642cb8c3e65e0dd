package record_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

func TestControlDecodersIgnoreUnknownFields(t *testing.T) {
	t.Parallel()
	for name, c := range controls() {
		more := strings.Replace(string(c.bytes), "{", `{"later":{"x":[1]},`, 1)
		got, err := c.parse([]byte(more))
		if err != nil || !reflect.DeepEqual(got, c.message) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

// Empty lists are encoded as [] and not as null, because consumers in some languages treat the two differently.
func TestControlListsAreNeverNull(t *testing.T) {
	t.Parallel()
	for want, got := range map[string][]byte{
		`{"node":"n","instance":"i","epoch":1,"ship_seq":0,"online":false,"tenants":[],"public":[]}`: (&control.Birth{Node: "n", Instance: "i", Epoch: 1}).Append(nil),
		`{"fold":"f","after":null,"ranges":[]}`:                                                      (&control.Sync{Fold: "f"}).Append(nil),
		`{"node":"n","epoch":1,"after":0,"seq":0,"runs":[]}`:                                         (&control.Heads{Node: "n", Epoch: 1}).Append(nil),
		`{"from":"n","epoch":1,"items":[]}`:                                                          (&record.Receipt{From: "n", Epoch: 1}).Append(nil),
	} {
		if string(got) != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

func TestControlDecodersRefuse(t *testing.T) {
	t.Parallel()
	all := controls()
	for _, c := range []struct{ file, old, new, want string }{
		{"birth.json", `{`, `[`, "parse birth: "},
		{"birth.json", `"epoch":1767225600`, `"epoch":"1"`, "parse birth: "},
		{"birth.json", `"edge-1"`, `"edge/1"`, "node"},
		{"birth.json", `"node":"edge-1",`, ``, "node is empty"},
		{"birth.json", `"5f1c"`, `""`, "instance is empty"},
		{"birth.json", `"5f1c"`, `"\n"`, "instance"},
		{"birth.json", `1767225600`, `-1`, "epoch -1 is below 0"},
		{"birth.json", `812`, `-1`, "ship_seq -1 is below 0"},
		{"birth.json", `"acme"`, `"ac+me"`, "tenants"},
		{"birth.json", `"billing"`, `""`, "public"},
		{"sync-after.json", `"wall"`, `"wall.local"`, "fold"},
		{"sync-after.json", `"edge-1"`, `"#"`, "after.node"},
		{"sync-after.json", `1767225600`, `-1`, "after.epoch"},
		{"sync-after.json", `800`, `-1`, "after.seq"},
		{"sync-ranges.json", `"node":"edge-1","run"`, `"node":"","run"`, "ranges.node"},
		{"sync-ranges.json", `"order-9"`, `"~other"`, "ranges.run"},
		{"sync-ranges.json", record.Branch1, "X", "ranges.branch"},
		{"sync-ranges.json", `"from":2`, `"from":0`, "ranges 0 to 5 is not a valid LSN range"},
		{"sync-ranges.json", `"from":2`, `"from":6`, "ranges 6 to 5 is not a valid LSN range"},
		{"heads.json", `"node":"edge-1"`, `"node":null`, "node is empty"},
		{"heads.json", `"epoch":1767225600`, `"epoch":-1`, "epoch"},
		{"heads.json", `"seq":812`, `"seq":-1`, "seq"},
		{"heads.json", `"after":800`, `"after":-1`, "after -1 is below 0"},
		{"heads.json", `"after":800`, `"after":900`, "seq 812 is below 900"},
		{"heads.json", `"order-9"`, `""`, "runs.run"},
		{"heads.json", `"branch":"` + record.Branch1, `"branch":"`, "runs.branch"},
		{"heads.json", `"gen":1`, `"gen":0`, "runs.gen"},
		{"heads.json", `"parent":"` + record.Branch1, `"parent":"x`, "runs.parent"},
		{"heads.json", `"parent":"` + record.Branch1, `"parent":"` + record.Branch2, "runs.parent is the branch itself"},
		{"heads.json", `"fork_lsn":2`, `"fork_lsn":0`, "runs.fork_lsn"},
		{"heads.json", `"fork_lsn":0`, `"fork_lsn":1`, "runs.fork_lsn is 1 without a parent"},
		{"heads.json", `"event_lsn":5`, `"event_lsn":-5`, "runs.event_lsn"},
		{"hole.json", `"hole"`, `"whole"`, "hole is missing"},
		{"hole.json", `"from":3`, `"from":0`, "hole 0 to 9 is not a valid LSN range"},
		{"hole.json", `"from":3`, `"from":2`, "hole.from 2 is not after the fork"},
		{"hole.json", record.Branch2, "", "hole.branch"},
		{"answered.json", `"from":3`, `"from":10`, "answered 10 to 9 is not a valid LSN range"},
		{"answered.json", record.Branch2, "", "parse answered: branch"},
		{"receipt.json", `"hq"`, `""`, "from is empty"},
		{"receipt.json", `"default"`, `""`, "items.tenant"},
		{"receipt.json", `"order-9"`, `""`, "items.run"},
		{"receipt.json", record.Branch1, "", "items.branch"},
		{"receipt.json", `"stored"`, `"kept"`, `items.outcome "kept" is not a known outcome`},
		{"receipt.json", `[4,4]`, `[4]`, "items.ranges must have 2 numbers per range, got 1"},
		{"receipt.json", `[4,4]`, `[4,4,4]`, "items.ranges must have 2 numbers per range, got 3"},
		{"receipt.json", `[4,4]`, `[4,3]`, "items.ranges 4 to 3 is not a valid LSN range"},
	} {
		in := string(all[c.file].bytes)
		if !strings.Contains(in, c.old) {
			t.Fatalf("%s is not in %s", c.old, in)
		}
		_, err := all[c.file].parse([]byte(strings.Replace(in, c.old, c.new, 1)))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s: error %v, want %s", c.file, c.new, err, c.want)
		}
	}
}

func TestHolesAreDistinguishedFromEvents(t *testing.T) {
	t.Parallel()
	for name := range record.Events() {
		if b, _ := os.ReadFile(filepath.Join(record.WireDir(t), name)); control.IsHole(b) || control.IsAnswered(b) {
			t.Errorf("%s was recognized as a hole or an answered message", name)
		}
	}
	if b := controls()["answered.json"].bytes; control.IsHole(b) || !control.IsAnswered(b) {
		t.Error("answered.json was not recognized as an answered message, or was recognized as a hole")
	}
	for in, want := range map[string]bool{
		string(controls()["hole.json"].bytes): true, " {\n\"hole\" : {}}": true, `{"holes":1}`: false, `{"x":"hole"}`: false, "{": false, "": false, `["hole"]`: false,
	} {
		if control.IsHole([]byte(in)) != want {
			t.Errorf("IsHole(%s): want %v", in, want)
		}
	}
}

func TestRuntimeEventDataRoundTrips(t *testing.T) {
	t.Parallel()
	o := record.BranchOpened{Parent: record.Branch1, ForkStep: 0, ForkLSN: 1, Reason: `operator's <"wish"> ` + "\u2028"}
	if got, err := record.ParseBranchOpened(o.AppendData(nil)); err != nil || got != o {
		t.Errorf("%+v, %v", got, err)
	}
	n := record.NodeRestored{Epoch: 5, BackupEpoch: 4}
	if got, err := record.ParseNodeRestored(n.AppendData(nil)); err != nil || got != n {
		t.Errorf("%+v, %v", got, err)
	}
	d := record.Dead{Type: "t", Attempts: 3, Reason: "poison", FirstError: "a", LastError: "b"}
	if got, err := record.ParseDead(d.AppendData(nil)); err != nil || got != d {
		t.Errorf("%+v, %v", got, err)
	}
	for in, want := range map[string]string{
		`{"parent":"x","fork_step":1,"fork_lsn":2}`:                        "parent",
		`{"parent":"` + record.Branch1 + `","fork_step":-1,"fork_lsn":2}`:  "fork_step",
		`{"parent":"` + record.Branch1 + `","fork_step":1,"fork_lsn":0}`:   "fork_lsn",
		`{"parent":"` + record.Branch1 + `","fork_step":1.5,"fork_lsn":2}`: "parse branch.opened",
		`[]`: "parse branch.opened",
	} {
		if _, err := record.ParseBranchOpened([]byte(in)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %s", in, err, want)
		}
	}
	for _, in := range []string{`{}`, `{"epoch":4,"backup_epoch":4}`, `{"epoch":4,"backup_epoch":-1}`, `7`} {
		if _, err := record.ParseNodeRestored([]byte(in)); err == nil {
			t.Errorf("ParseNodeRestored(%s) succeeded, want an error", in)
		}
	}
	if _, err := record.ParseDead([]byte("[")); err == nil {
		t.Error("ParseDead([) succeeded, want an error")
	}
	if !record.IsReserved("postrider.x") || record.IsReserved("postrider") || record.IsReserved("a.postrider.") {
		t.Error("want IsReserved to match only the prefix \"postrider.\"")
	}
}

// The custom encoders produce the same output as encoding/json, except that they do not escape HTML.
func TestControlEncodersMatchEncodingJSON(t *testing.T) {
	t.Parallel()
	for name, c := range controls() {
		if strings.HasPrefix(name, "hole") || name == "answered.json" { // these are wrapped in an outer object
			continue
		}
		if name == "birth-inventory.json" { // encoding/json does not see the inventory
			continue
		}
		if want, err := json.Marshal(c.message); err != nil || string(want) != string(c.bytes) {
			t.Errorf("%s\n got %s\nwant %s, %v", name, c.bytes, want, err)
		}
	}
}

// Any control message that parses must survive encoding and parsing again.
func FuzzParseControl(f *testing.F) {
	record.AddGolden(f)
	f.Add((&record.BranchOpened{Parent: record.Branch1, ForkLSN: 1, Reason: "rewind"}).AppendData(nil))
	f.Add((&record.NodeRestored{Epoch: 2, BackupEpoch: 1}).AppendData(nil))
	f.Add((&record.Dead{Type: "t", Attempts: 3, Reason: "poison"}).AppendData(nil))
	f.Fuzz(func(t *testing.T, in []byte) {
		checkRoundTrip(t, in, control.ParseBirth, func(m *control.Birth) []byte { return m.Append(nil) })
		checkRoundTrip(t, in, control.ParseSync, func(m *control.Sync) []byte { return m.Append(nil) })
		checkRoundTrip(t, in, control.ParseHeads, func(m *control.Heads) []byte { return m.Append(nil) })
		checkRoundTrip(t, in, control.ParseHole, func(m *control.Hole) []byte { return m.Append(nil) })
		checkRoundTrip(t, in, record.ParseReceipt, func(m *record.Receipt) []byte { return m.Append(nil) })
		checkRoundTrip(t, in, record.ParseBranchOpened, func(m *record.BranchOpened) []byte { return m.AppendData(nil) })
		checkRoundTrip(t, in, record.ParseNodeRestored, func(m *record.NodeRestored) []byte { return m.AppendData(nil) })
		checkRoundTrip(t, in, record.ParseDead, func(m *record.Dead) []byte { return m.AppendData(nil) })
		checkRoundTrip(t, in, control.ParseAnswered, func(m *control.Answered) []byte { return m.Append(nil) })
		control.IsHole(in)
	})
}

func checkRoundTrip[T any](t *testing.T, in []byte, parse func([]byte) (T, error), write func(*T) []byte) {
	m, err := parse(in)
	if err != nil {
		return
	}
	first := write(&m)
	m2, err := parse(first)
	if err != nil {
		t.Fatalf("%T: %v: %s", m, err, first)
	}
	if second := write(&m2); !bytes.Equal(first, second) {
		t.Fatalf("%T\n got %s\nwant %s", m, second, first)
	}
}
