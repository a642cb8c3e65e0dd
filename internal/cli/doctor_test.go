package cli

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/ops"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
)

func TestDoctorClassifiesFindings(t *testing.T) {
	now := time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)
	at := func(d time.Duration) int64 { return now.Add(d).UnixMicro() }
	sound := sqlite.Examination{JournalMode: "wal", Synchronous: 2, ForeignKeys: true}
	node := sqlite.Node{Name: "n1", Epoch: 7}
	disk := sqlite.Disk{Dir: "/d", FreeBytes: 1 << 40}
	with := func(change func(x *sqlite.Examination)) sqlite.Examination { x := sound; change(&x); return x }
	on := func(change func(d *sqlite.Disk)) finding { d := disk; change(&d); return diskFinding(d) }
	for name, c := range map[string]struct {
		got             finding
		state, wantText string
	}{
		"clock":                 {checkClock(now, at(-time.Hour)), stateOK, "2026-05-01T12:00:00"},
		"clock, no database":    {checkClock(now, 0), stateOK, ""},
		"clock at 1970":         {checkClock(time.Unix(60, 0), 0), stateFail, "1970-01-01T00:01:00"},
		"last commit in 1970":   {checkClock(now, 60e6), stateOK, ""},
		"clock set back":        {checkClock(now, at(time.Hour)), stateWarn, "is 1h0m0s before the last transaction"},
		"database years ahead":  {checkClock(now, at(800*24*time.Hour)), stateFail, "is 800 days before the last transaction"},
		"epoch":                 {checkEpoch(checkClock(now, 0), now, now.Unix()+1), stateOK, ""},
		"epoch from the future": {checkEpoch(checkClock(now, 0), now, now.AddDate(3, 0, 0).Unix()), stateWarn, "while the clock was ahead (2029-05-01"},
		"clock a moment behind": {checkClock(now, at(time.Second)), stateOK, ""},
		"clock far ahead":       {checkClock(now, at(-400*24*time.Hour)), stateWarn, "400 days after"},
		"file":                  {checkFile("x.db", node, sound), stateOK, "x.db: node n1, epoch 7, 0 B, no corruption found"},
		"file too big":          {checkFile("x.db", node, with(func(x *sqlite.Examination) { x.Partly = true })), stateOK, "in the part checked"},
		"file damaged":          {checkFile("x.db", node, with(func(x *sqlite.Examination) { x.Damage = "row 7" })), stateFail, "corrupt: row 7"},
		"older copy":            {checkFile("x.db", sqlite.Node{Older: "found at commit 3"}, sound), stateFail, "outdated copy of the database"},
		"schema":                {checkSchema(sqlite.Examination{Version: 3}), stateOK, "version 3"},
		"schema changed":        {checkSchema(sqlite.Examination{Differs: []string{"index a", "table b"}}), stateFail, "index a, table b"},
		"pragmas":               {checkPragmas(sound), stateOK, "journal_mode wal, synchronous 2"},
		"no WAL":                {checkPragmas(with(func(x *sqlite.Examination) { x.JournalMode = "delete" })), stateWarn, "journal_mode delete"},
		"not synchronous":       {checkPragmas(with(func(x *sqlite.Examination) { x.Synchronous = 1 })), stateFail, "synchronous 1"},
		"disk":                  {diskFinding(disk), stateOK, "1.0 TiB free in /d"},
		"disk without size":     {on(func(d *sqlite.Disk) { d.FreeBytes = math.Inf(1) }), stateOK, "unlimited space"},
		"low disk":              {on(func(d *sqlite.Disk) { d.FreeBytes = lowDiskBytes - 1 }), stateWarn, "64.0 MiB"},
		"full network disk":     {on(func(d *sqlite.Disk) { d.FreeBytes, d.FileSystem, d.Risk = 0, "NFS", "x" }), stateFail, "0 B free"},
		"network":               {on(func(d *sqlite.Disk) { d.FileSystem, d.Risk = "NFS", "locks" }), stateWarn, "on NFS: locks"},
		"read-only":             {on(func(d *sqlite.Disk) { d.WriteErr = syscall.EROFS }), stateFail, "read-only file system"},
	} {
		if c.got.state != c.state || !strings.Contains(c.got.detail, c.wantText) || (c.got.hint == "") != (c.state == stateOK) {
			t.Errorf("%s: %+v", name, c.got)
		}
	}
}

// Text from a broker, an agent or a database is escaped in every output format. Any failed check fails the command.
func TestDoctorEscapesUntrustedText(t *testing.T) {
	const evil = "\x1b[2Jgone\nx ok \u009b31m"
	// The agent returns that text as its error. The broker check fails before it connects, on a file whose name contains the text.
	script := filepath.Join(t.TempDir(), "refuse.sh")
	reply := `{"id":"%s","error":{"code":"terminal","message":%s}}\n`
	source := `while read -r step; do id=${step#*'"id":"'}; printf '` + reply + `' "${id%%'"'*}" '` + string(ops.AppendJSON(nil, evil)) + `'; done`
	if err := os.WriteFile(script, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, form := range []string{"table", "json", "jsonl"} {
		var out bytes.Buffer
		a := &app{Stdout: &out, Stderr: &out}
		db := filepath.Join(t.TempDir(), "none.db")
		root := a.rootCommand()
		root.SetArgs([]string{"doctor", "--db", db, "--broker", mqtttest.Port(t), "--broker-password-file", db + evil,
			"--agent", "a=exec:sh " + script, "--agent", "b\x1b=go:b", "-o", form})
		err := root.ExecuteContext(t.Context())
		if !errors.Is(err, errChecksFailed) || !strings.HasSuffix(err.Error(), ": broker, agent b\x1b") {
			t.Errorf("%s: %v", form, err)
		}
		if strings.Count(out.String(), "gone") != 2 || strings.ContainsAny(out.String(), "\x1b\u009b") || strings.Count(out.String(), "\n") != map[string]int{"table": 14, "json": 13, "jsonl": 13}[form] {
			t.Errorf("%s: %q", form, &out)
		}
		if _, err := os.Stat(db); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: a database was created: %v", form, err)
		}
	}
}
