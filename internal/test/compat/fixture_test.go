package compat

import (
	"bytes"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
)

const fixtureDir = repoRoot + "/testdata/schema/"

var regenerate = flag.Bool("fixtures", false, "with -pin, also rewrite the version 3 databases in testdata/schema")

var fixtures = []struct {
	name, file, schema string
	appID              int
}{
	{"node-3", nodeDB, "schema.sql", 0x50535452},
	{"fold-3", foldDB, "fold/schema.sql", 0x50534644},
}

// allEffects makes agent.sh return every kind of effect.
const allEffects = `{"state":{"n":1},"events":[{"type":"e","subject":"s","data":1}],` +
	`"commands":[{"type":"timer","in":"1000h","expires_in":"2000h","data":1},{"agent":"a@n2","run":"remote","type":"c","data":1}],` +
	`"messages":[{"topic":"lamp/set","data":1},{"topic":"lamp/set","text":"on"}]}`

// writeFixtures has the release create a node and a fold database, and saves them as SQL.
func writeFixtures(t *testing.T) {
	b, broker := current(t, t.TempDir()), startBroker(t)
	proxy := mqtttest.NewProxy(t, broker)
	proxy.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if bytes.Contains(p.Payload(), []byte("undeliverable")) {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	const serve = "serve --node n1 --max-attempts 1 --agent a=exec:agent.sh --agent b=exec:agent.sh "
	folder, node := b.start("fold --name f1 --broker "+broker), b.start(serve+"--broker "+proxy.Addr())
	b.emit("rewound", "kept", "undone")
	b.awaitFolded()
	b.run("rewind rewound --to 1 --reason test")
	b.emit("rewound", "after")
	b.run(`send a timers --wait --data {"commands":[{"id":"soon","type":"t","in":"1h","data":{"events":[{"type":"emitted","data":"fired"}]}},` +
		`{"id":"late","type":"t","in":"1000h","data":{"next":"fail"}}]}`)
	b.run(`send a done --id first --wait --data {"next":"done"}`)
	b.run(`send a failed --data {"next":"fail"}`)
	b.run(`send b dead --data {"error":{"code":"terminal","message":"rejected"}}`)
	b.run(`send b paused --data {"error":{"code":"retryable","message":"unavailable"}}`)
	b.awaitSQL(`SELECT count(*) = 0 FROM run WHERE status IN ('ready', 'running')`)
	b.awaitFolded()
	b.emit("poison", "before", "undeliverable", "after")
	b.awaitFolded()
	node.stop()
	folder.stop()

	node = b.start(serve + "--no-relay")
	b.emit("backlog", "one", "two", "withheld")
	b.run("rewind backlog --to 2")
	b.emit("backlog", "three")
	b.run("send a effects --wait --data " + allEffects)
	node.stop()
	b.run("send b pending")

	for _, f := range fixtures {
		db := b.open(f.file)
		lines := []string{"-- Rows that commit ff44241 wrote: rewinds, a backlog, timers and dead letters. See writeFixtures in internal/test/compat."}
		for _, table := range db.tables() {
			if table == "sqlite_sequence" {
				lines = append(lines, "DELETE FROM sqlite_sequence;")
			}
			lines = append(lines, db.column(db.dumpQuery(table))...)
		}
		db.Close()
		writeFile(t, fixtureDir+f.name+"-rows.sql", strings.Join(lines, "\n")+"\n")
		writeFile(t, fixtureDir+f.name+".sql", readFile(t, filepath.Join(sourceDir(t), f.schema)))
	}
	// With another file's inode number, the node would treat the loaded database as a copy and fork every run.
	epoch := regexp.MustCompile(`"file":\d+`).ReplaceAllString(readFile(t, filepath.Join(b.dir, nodeDB+".epoch")), `"file":0`)
	writeFile(t, fixtureDir+"node-3.epoch", epoch)
}

// loadFixtures creates both version 3 databases in a new directory. Whatever the date, they look as if the machine had
// been off for two hours: one timer is due, and nothing is old enough for retention.
func loadFixtures(t *testing.T) binary {
	t.Helper()
	b := current(t, t.TempDir())
	for _, f := range fixtures {
		b.execSQL(f.file, fmt.Sprintf(`PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; BEGIN; %s %s
			PRAGMA application_id = %d; PRAGMA user_version = 3; UPDATE meta SET boot = 'earlier', wall_us = %d, clock_us = %[4]d; COMMIT`,
			readFile(t, fixtureDir+f.name+".sql"), readFile(t, fixtureDir+f.name+"-rows.sql"), f.appID, time.Now().Add(-2*time.Hour).UnixMicro()))
	}
	writeFile(t, filepath.Join(b.dir, nodeDB+".epoch"), readFile(t, fixtureDir+"node-3.epoch"))
	return b
}

// upgrade opens both databases for writing, which brings them to the current schema version without running a step.
func (b binary) upgrade() binary {
	b.t.Helper()
	if *pin != v010.version {
		path := filepath.Join(b.dir, nodeDB)
		store, err := sqlite.Open(b.t.Context(), path, sqlite.NodeSchema("", path), sqlite.Options{})
		must(b.t, err)
		must(b.t, store.Close())
		f, err := fold.Open(b.t.Context(), filepath.Join(b.dir, foldDB), fold.Options{})
		must(b.t, err)
		must(b.t, f.Close())
	}
	return b
}

// expectHealthyFile runs doctor, whose other checks may warn about dead letters or this machine.
func (b binary) expectHealthyFile() {
	b.t.Helper()
	b.expectDoctorPasses("file", "schema", "pragmas")
}

func (b binary) expectDoctorPasses(checks ...string) {
	b.t.Helper()
	r := b.try(strings.Fields("doctor -o jsonl"))
	for _, check := range checks {
		if !strings.Contains(r.stdout, `"check":"`+check+`","state":"ok"`) {
			b.t.Errorf("doctor's %s check did not pass:\n%s%s", check, r.stdout, r.stderr)
		}
	}
}

func TestVersion3RowsSurviveOpening(t *testing.T) {
	if *regenerate && *pin == v010.version {
		writeFixtures(t) // before any parallel test reads them
	}
	t.Parallel()
	original, opened := loadFixtures(t), loadFixtures(t).upgrade()
	for _, f := range fixtures {
		before, after := original.open(f.file), opened.open(f.file)
		defer before.Close()
		defer after.Close()
		for _, table := range before.tables() {
			query := before.dumpQuery(table)
			switch table { // every transaction updates these two
			case "writer":
				continue
			case "meta":
				query = "SELECT client_id FROM meta"
			}
			rows := after.column(query)
			for _, row := range before.column(query) {
				if !slices.Contains(rows, row) {
					t.Errorf("%s lost or changed a row: %s", f.name, row)
				}
			}
		}
	}
	opened.expectHealthyFile()
}

// scheduledTime matches the times that depend on the moment at which the fixture was loaded.
var scheduledTime = regexp.MustCompile(`"(wake|due)_at":"[^"]*"`)

// Commands that only read must work on the release's files without changing them, and give the same result as after an upgrade.
func TestVersion3IsReadWithoutAnUpgrade(t *testing.T) {
	t.Parallel()
	original, upgraded := loadFixtures(t), loadFixtures(t).upgrade()
	before := readFile(t, filepath.Join(original.dir, nodeDB)) + readFile(t, filepath.Join(original.dir, foldDB))
	for _, command := range []string{
		"runs ls", "runs show rewound", "runs steps rewound", "calls ls", "inbox dead", "inbox ls --run rewound --state all --data", "outbox ls",
		"outbox ls --state withheld", "outbox dead", "outbox stats", "fold show rewound", "fold show rewound --branches", "fold verify --against " + nodeDB,
	} {
		args := strings.Fields(command + " -o json")
		got, want := original.try(args), upgraded.try(args)
		got.stdout, want.stdout = scheduledTime.ReplaceAllString(got.stdout, ""), scheduledTime.ReplaceAllString(want.stdout, "")
		if got != want || got.stdout == "" {
			t.Errorf("%s: got %+v, want %+v", command, got, want)
		}
	}
	original.expectHealthyFile()
	original.run("backup backup.db")
	if before != readFile(t, filepath.Join(original.dir, nodeDB))+readFile(t, filepath.Join(original.dir, foldDB)) {
		t.Error("a file was changed")
	}
	original.run("restore backup.db --db restored.db")
}

// loadVersion creates a database from the fixture of a format that came after the release.
func (b binary) loadVersion(fixture, version int) {
	f := fixtures[fixture]
	name := fixtureDir + strings.Replace(f.name, "3", fmt.Sprint(version), 1)
	b.execSQL(f.file, fmt.Sprintf(`PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; BEGIN; %s %s
		PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT`, readFile(b.t, name+".sql"), readFile(b.t, name+"-rows.sql"), f.appID, version))
}

// The version 4 fixtures are the version 3 ones after an upgrade, a restore and some steps.
func TestVersion4FixturesOpen(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	for i := range fixtures {
		b.loadVersion(i, 4)
	}
	b.expect("inbox ls --run timers --data -o json", `"state":"waiting"`) // without an upgrade
	b.expect("outbox stats -o json", `"superseded":0`)
	b.upgrade().expectHealthyFile()
	b.expectHistory("rewound", "kept", "after", "upgraded")
	b.expect("fold verify -o json --against "+nodeDB, `"gaps":0`, `"faults":0`)
	b.run("backup backup.db") // verifies the checksums
}

// The version 5 fixture is the version 4 node after an upgrade, with a schedule, CloudEvent attributes and a retained message.
func TestVersion5FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 5)
	b.loadVersion(1, 5)
	b.expect("calls ls -o json", "[]") // without an upgrade
	b.upgrade().expectHealthyFile()
	b.expect("inbox ls --run event --data -o json", `"attributes":{"subject":"line-7","extensions":{"unit":"celsius"}}`)
	b.run("backup backup.db") // verifies the checksums, one of which covers attributes
	if got := b.try([]string{"runs", "show", "Living Room", "-o", "json"}); !strings.Contains(got.stdout, `"state":{"n":1}`) {
		t.Errorf("the scheduled run: %+v", got)
	}
}

// The version 6 fixture is the version 5 node after an upgrade, with calls.
func TestVersion6FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 6)
	b.expect("runs ls -o json", `"status":"paused"`) // without an upgrade
	b.expectHealthyFile()
	b.expect("calls ls -o json", `"status":"rejected"`, `"status":"uncertain"`, `"status":"cancelled"`)
	b.expect("calls show 01MAS2JS4S4MP5Y77AVZ23NA4V -o json", `"result":{"eur": 12.5, "note": "paid"}`)
	b.expect("calls approve 01MAS2JS6DAGN9NZSD0N9H5QJ7 -o json", `"was":"awaiting_approval","status":"pending"`)
	b.run("backup backup.db") // verifies the checksums
}

// The version 7 fixture is the version 6 node after an upgrade, which only adds an index.
func TestVersion7FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 7)
	b.expect("runs ls -o json", `"status":"paused"`, `"status":"failed"`) // without an upgrade
	b.expectHealthyFile()
	b.run("runs resume paused")
	b.run("backup backup.db") // verifies the checksums
}

// The version 8 fixture is the version 7 node after an upgrade, which counts its runs.
func TestVersion8FixtureOpens(t *testing.T) {
	t.Parallel()
	b := current(t, t.TempDir())
	b.loadVersion(0, 8)
	b.expectHealthyFile()
	b.expect("runs ls -o json", `"status":"done"`, `"status":"failed"`)
	b.run("runs resume paused")
	b.run("backup backup.db") // verifies the checksums
}

func TestFoldFixturesWithAFeedOpen(t *testing.T) {
	t.Parallel()
	for _, version := range []int{5, 6} {
		b := current(t, t.TempDir())
		b.loadVersion(1, version)
		b.expect("fold verify -o json", `"gaps":0`, `"pruned":48`)
		b.expect("fold ls --node n2 -o json", `"status":"undecided","events":2`)
		b.expect("fold nodes -o json", `"node":"n2","status":"unknown","announced":"online"`)
		// A consumer stored this cursor when the fixture was written.
		changes := b.run("fold events -o jsonl --after 64976854808d-51-1f48d2ce")
		if !strings.HasPrefix(changes, `{"op":"retract"`) || strings.Count(changes, `"op":"append"`) != 2 {
			t.Errorf("the feed continues with %s", changes)
		}
	}
}

func TestVersion3NodeAndFoldContinue(t *testing.T) {
	t.Parallel()
	b, broker := loadFixtures(t), startBroker(t)
	b.start("fold --broker " + broker)
	b.start("serve --agent a=exec:agent.sh --agent b=go:counter --broker " + broker) // b no longer fails
	b.awaitStep("timers", 2)
	b.awaitStep("pending", 1)
	b.awaitFolded()
	b.expectHistory("backlog", "one", "two", "three")
	b.expectHistory("rewound", "kept", "after")
	b.expectHistory("timers", "fired")
	b.expectHistory("poison", "before", "after")
	b.expect("runs show timers -o json", `"status":"waiting"`) // for the later timer
	b.expect(`send a done --id first -o json --data {"next":"done"}`, `"duplicate":true`)

	b.run("inbox requeue --all")
	b.awaitStep("dead", 1)
	b.run("runs resume paused")
	b.awaitStep("paused", 1)
	b.run("outbox requeue --all")
	b.awaitSQL(`SELECT count(*) = 0 FROM dead`)
	b.expect("rewind rewound --to 1 -o json", `"gen":3`)
	b.expect("runs show rewound -o json", `"state":{"last":"kept"}`)
	b.emit("rewound", "again")
	b.verifyFold()
	b.expectHistory("poison", "before", "undeliverable", "after")
	b.expectHistory("rewound", "kept", "again")
}
