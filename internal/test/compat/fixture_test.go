package compat

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/internal/test/released"
)

const fixtureDir = repoRoot + "/testdata/stored/schema/"

var fixtures = []struct {
	name, file, dump string
	appID            int
}{
	{"node-3", nodeDB, "node.sql", 0x50535452},
	{"fold-3", foldDB, "fold.sql", 0x50534644},
}

// allEffects makes agent.sh return every kind of effect.
const allEffects = `{"state":{"n":1},"events":[{"type":"e","subject":"s","data":1}],` +
	`"commands":[{"type":"timer","in":"1000h","expires_in":"2000h","data":1},{"agent":"a@n2","run":"remote","type":"c","data":1}],` +
	`"messages":[{"topic":"lamp/set","data":1},{"topic":"lamp/set","text":"on"}]}`

// loadFixtures creates the release's databases in a new directory, and returns the binary under test. Whatever the date,
// they look as if the machine had been off for two hours: one timer is due, and nothing is old enough for retention.
func (r *release) loadFixtures(t *testing.T) binary {
	t.Helper()
	return r.original.copy(t, func() binary {
		b := current(t, t.TempDir())
		if r == v010 {
			b.createVersion3()
		} else {
			b.loadDumps(r.Release)
		}
		for _, f := range fixtures {
			b.execSQL(f.file, released.StoppedAt(time.Now().Add(-2*time.Hour)))
		}
		return b
	})
}

// loadUpgraded is loadFixtures, with the databases in the current format.
func (r *release) loadUpgraded(t *testing.T) binary {
	t.Helper()
	return r.upgraded.copy(t, func() binary { return r.loadFixtures(t).upgrade() })
}

// template keeps a node and a fold database, because copying them is much cheaper than creating them.
type template struct {
	mu                sync.Mutex
	node, fold, epoch string
}

// copy writes the databases to a new directory. On first use, it gets them from create, which must close them.
func (tp *template) copy(t *testing.T, create func() binary) binary {
	t.Helper()
	tp.mu.Lock()
	defer tp.mu.Unlock()

	if tp.node == "" {
		dir := create().dir
		read := func(name string) string { return readFile(t, filepath.Join(dir, name)) }
		tp.node, tp.fold, tp.epoch = read(nodeDB), read(foldDB), released.PortableEpoch(read(nodeDB+".epoch"))
	}

	b := current(t, t.TempDir())
	b.write(nodeDB, tp.node)
	b.write(foldDB, tp.fold)
	b.write(nodeDB+".epoch", tp.epoch)
	return b
}

// createVersion3 creates the databases of 0.1.0, which are the fixtures of the formats 3.
func (b binary) createVersion3() {
	for i := range fixtures {
		b.loadVersion(i, 3)
	}
	b.write(nodeDB+".epoch", readFile(b.t, fixtureDir+"node-3.epoch"))
}

func (b binary) loadDumps(r *released.Release) {
	for _, f := range fixtures {
		b.execSQL(f.file, r.Read(b.t, f.dump))
	}
	b.write(nodeDB+".epoch", r.Read(b.t, "node.epoch"))
}

// upgrade opens both databases for writing, which brings them to the current format without running a step.
func (b binary) upgrade() binary {
	b.t.Helper()
	if *released.Pin { // these commands open the files for writing, and then find nothing to change
		b.try(strings.Fields("runs resume unknown"))
		b.try(strings.Fields("fold accept unknown"))
		return b
	}

	path := filepath.Join(b.dir, nodeDB)
	store, err := sqlite.Open(b.t.Context(), path, sqlite.NodeSchema("", path), sqlite.Options{})
	must(b.t, err)
	must(b.t, store.Close())
	f, err := fold.Open(b.t.Context(), filepath.Join(b.dir, foldDB), fold.Options{})
	must(b.t, err)
	must(b.t, f.Close())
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

func TestReleasedRowsSurviveOpening(t *testing.T) {
	t.Parallel()
	since(v010).each(t, func(t *testing.T, r *release) {
		original, opened := r.loadFixtures(t), r.loadUpgraded(t)
		for _, f := range fixtures {
			before, after := original.open(f.file), opened.open(f.file)
			defer before.Close()
			defer after.Close()
			for _, table := range before.Tables() {
				query := before.DumpQuery(table)
				switch table { // every transaction updates these two
				case "writer":
					continue
				case "meta":
					query = "SELECT client_id FROM meta"
				}
				rows := after.Column(query)
				for _, row := range before.Column(query) {
					if !slices.Contains(rows, row) {
						t.Errorf("%s lost or changed a row: %s", f.file, row)
					}
				}
			}
		}
		opened.expectHealthyFile()
	})
}

// scheduledTime matches the times that depend on the moment at which the fixture was loaded.
var scheduledTime = regexp.MustCompile(`"(wake|due|oldest_due)_at":"[^"]*"`)

// Commands that only read must work on a release's files without changing them, and give the same result as after an upgrade.
func TestReleasedDatabasesAreReadWithoutAnUpgrade(t *testing.T) {
	t.Parallel()
	since(v010).sized().each(t, func(t *testing.T, r *release) {
		original, upgraded := r.loadFixtures(t), r.loadUpgraded(t)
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
	})
}

// loadVersion creates a database from a format's fixture in testdata/stored/schema.
func (b binary) loadVersion(fixture, version int) {
	f := fixtures[fixture]
	name := fixtureDir + strings.Replace(f.name, "3", fmt.Sprint(version), 1)
	b.execSQL(f.file, fmt.Sprintf(`PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; BEGIN; %s %s
		PRAGMA application_id = %d; PRAGMA user_version = %d; COMMIT`, readFile(b.t, name+".sql"), readFile(b.t, name+"-rows.sql"), f.appID, version))
}

func TestReleasedNodeAndFoldContinue(t *testing.T) {
	t.Parallel()
	since(v010).sized().each(t, func(t *testing.T, r *release) {
		b, broker := r.loadFixtures(t), startBroker(t)
		b.start("fold --broker " + broker)
		b.start("serve --agent a=exec:agent.sh --agent b=go:counter --broker " + broker + toolFlags) // b no longer fails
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
		b.awaitSQL(`SELECT count(*) = 0 FROM dead
			WHERE branch NOT IN (SELECT live FROM run WHERE name IN ('dropped', 'expired'))`) // see leaveUnsentRecords
		b.expect("rewind rewound --to 1 -o json", `"gen":3`)
		b.expect("runs show rewound -o json", `"state":{"last":"kept"}`)
		b.emit("rewound", "again")
		b.verifyFold()
		b.expectHistory("poison", "before", "undeliverable", "after")
		b.expectHistory("rewound", "kept", "again")
	})
}

func TestReleasedCallsContinue(t *testing.T) {
	t.Parallel()
	for _, r := range since(v020).sized() {
		b := r.loadFixtures(t)
		b.start("serve --no-relay --agent a=exec:agent.sh --tool pay=exec:cat --approve pay --tool lost=exec:cat")
		for _, decision := range []string{"approve", "retry"} {
			id := b.callID(decision)
			b.run("calls " + decision + " " + id)
			b.awaitStep(decision, 2)
			b.expect("calls show -o json "+id, `"result":{"eur":12.50}`)
		}
		b.expect("calls ls --run reject -o json", `"status":"awaiting_approval"`)
		b.expect("calls ls --run resolve -o json", `"status":"uncertain"`)
	}
}
