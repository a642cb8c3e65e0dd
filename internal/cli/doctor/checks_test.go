package doctor

import (
	"math"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/sqlite"
)

func TestDoctorClassifiesFindings(t *testing.T) {
	now := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	at := func(d time.Duration) int64 { return now.Add(d).UnixMicro() }
	sound := sqlite.Examination{JournalMode: "wal", Synchronous: 2, ForeignKeys: true}
	node := sqlite.Node{Name: "n1", Epoch: 7}
	disk := sqlite.Disk{Dir: "/d", FreeBytes: 1 << 40}
	with := func(change func(x *sqlite.Examination)) sqlite.Examination { x := sound; change(&x); return x }
	on := func(change func(d *sqlite.Disk)) Finding { d := disk; change(&d); return diskFinding(d) }
	for name, c := range map[string]struct {
		got             Finding
		state, wantText string
	}{
		"clock":                 {checkClock(now, at(-time.Hour)), StateOK, "2026-05-01T12:00:00"},
		"clock, no database":    {checkClock(now, 0), StateOK, ""},
		"clock at 1970":         {checkClock(time.Unix(60, 0), 0), StateFail, "1970-01-01T00:01:00"},
		"last commit in 1970":   {checkClock(now, 60e6), StateOK, ""},
		"clock set back":        {checkClock(now, at(time.Hour)), StateWarn, "is 1h0m0s before the last transaction"},
		"database years ahead":  {checkClock(now, at(800*24*time.Hour)), StateFail, "is 800 days before the last transaction"},
		"epoch":                 {checkEpoch(checkClock(now, 0), now, now.Unix()+1), StateOK, ""},
		"epoch from the future": {checkEpoch(checkClock(now, 0), now, now.AddDate(3, 0, 0).Unix()), StateWarn, "while the clock was ahead (2029-05-01"},
		"clock a moment behind": {checkClock(now, at(time.Second)), StateOK, ""},
		"clock far ahead":       {checkClock(now, at(-400*24*time.Hour)), StateWarn, "400 days after"},
		"file":                  {checkFile("x.db", node, sound), StateOK, "x.db: node n1, epoch 7, 0 B, no corruption found"},
		"file too big":          {checkFile("x.db", node, with(func(x *sqlite.Examination) { x.Partly = true })), StateOK, "in the part checked"},
		"file damaged":          {checkFile("x.db", node, with(func(x *sqlite.Examination) { x.Damage = "row 7" })), StateFail, "corrupt: row 7"},
		"older copy":            {checkFile("x.db", sqlite.Node{Older: "found at commit 3"}, sound), StateFail, "outdated copy of the database"},
		"schema":                {checkSchema(sqlite.Examination{Version: 3}), StateOK, "version 3"},
		"schema changed":        {checkSchema(sqlite.Examination{Differs: []string{"index a", "table b"}}), StateFail, "index a, table b"},
		"pragmas":               {checkPragmas(sound), StateOK, "journal_mode wal, synchronous 2"},
		"no WAL":                {checkPragmas(with(func(x *sqlite.Examination) { x.JournalMode = "delete" })), StateWarn, "journal_mode delete"},
		"not synchronous":       {checkPragmas(with(func(x *sqlite.Examination) { x.Synchronous = 1 })), StateFail, "synchronous 1"},
		"disk":                  {diskFinding(disk), StateOK, "1.0 TiB free in /d"},
		"disk without size":     {on(func(d *sqlite.Disk) { d.FreeBytes = math.Inf(1) }), StateOK, "unlimited space"},
		"low disk":              {on(func(d *sqlite.Disk) { d.FreeBytes = lowDiskBytes - 1 }), StateWarn, "64.0 MiB"},
		"full network disk":     {on(func(d *sqlite.Disk) { d.FreeBytes, d.FileSystem, d.Risk = 0, "NFS", "x" }), StateFail, "0 B free"},
		"network":               {on(func(d *sqlite.Disk) { d.FileSystem, d.Risk = "NFS", "locks" }), StateWarn, "on NFS: locks"},
		"read-only":             {on(func(d *sqlite.Disk) { d.WriteErr = syscall.EROFS }), StateFail, "read-only file system"},
	} {
		if c.got.State != c.state || !strings.Contains(c.got.Detail, c.wantText) || (c.got.Hint == "") != (c.state == StateOK) {
			t.Errorf("%s: %+v", name, c.got)
		}
	}
}
