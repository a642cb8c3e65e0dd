package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// failed is a check that err has ended.
func failedCheck(check string, err error) finding {
	hint := HintOf(err)
	if hint == "" {
		hint = advice(err)
	}
	return finding{check, failure, err.Error(), hint}
}

// reading bounds the search for damage: a snapshot that stays keeps the log of a running node growing.
const reading = 5 * time.Second

// checkStore looks at the file, its schema, pragmas and content. wallUS is what the clock said at the last transaction; 0: unknown.
func (a *App) checkStore(ctx context.Context) (all []finding, node sqlite.Node, wallUS int64) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	skip := func(why string, checks ...string) { // these, and all that need it open
		for _, c := range append(checks, "pragmas", "inputs", "runs", "outbox") {
			all = append(all, finding{c, skipped, why, ""})
		}
	}
	const closed = "the database could not be read"
	schema := sqlite.NodeSchema("", a.db)
	store, err := sqlite.Open(ctx, a.db, schema, sqlite.Options{ReadOnly: true, Logger: a.Log})
	folder, ferr := os.Stat(filepath.Dir(a.db))
	switch {
	case errors.Is(err, sqlite.ErrNotFound) && ferr == nil && folder.IsDir():
		all = append(all, finding{"file", worry, "there is no database " + a.db + " yet", "the first start of a node makes it; --db FILE names another one"})
		skip("there is no database", "schema")
		return all, node, 0
	case errors.Is(err, sqlite.ErrOlder):
		all = append(all, finding{"file", fine, a.db, ""}, finding{"schema", worry, err.Error(), advice(err)})
		skip(closed)
		return all, node, 0
	case errors.Is(err, sqlite.ErrNewer):
		all = append(all, finding{"file", fine, a.db, ""}, failedCheck("schema", err))
		skip(closed)
		return all, node, 0
	case err != nil:
		all = append(all, failedCheck("file", err))
		skip(closed, "schema")
		return all, node, 0
	}
	defer store.Close()
	soon, end := context.WithTimeout(ctx, reading)
	defer end()
	var x sqlite.Examination
	if node, err = sqlite.ReadNode(ctx, store); err == nil {
		x, err = store.Examine(ctx, soon, schema)
	}
	if err != nil {
		all = append(all, failedCheck("file", err))
		skip(closed, "schema")
		return all, node, 0
	}
	all = append(all, checkFile(a.db, node, x), checkSchema(x), checkPragmas(x), checkInputs(ctx, store))
	return append(all, checkStuck(ctx, store)...), node, x.WallUS
}

func checkInputs(ctx context.Context, store *sqlite.Store) finding {
	switch near, err := executor.Intake(ctx, store, ""); {
	case err != nil:
		return failedCheck("inputs", err)
	case near != "":
		return finding{"inputs", worry, near, "--min-free-disk, --max-wal and --max-backlog of the node set the limits"}
	}
	return finding{"inputs", fine, "no limit is near", ""}
}

// checkStuck looks for what waits for a person, among runs and among records.
func checkStuck(ctx context.Context, store *sqlite.Store) []finding {
	stuck, err := query.CountStuck(ctx, store)
	var s outbox.Stats
	if err == nil {
		s, err = outbox.New(store, "").Stats(ctx, "")
	}
	if err != nil {
		return []finding{failedCheck("runs", err), failedCheck("outbox", err)}
	}
	runs := finding{"runs", fine, fmt.Sprintf("paused: %d, dead inputs: %d", stuck.Paused, stuck.DeadInputs), ""}
	if stuck.Paused+stuck.DeadInputs > 0 {
		runs.state, runs.do = worry, "postrider runs ls --tenant '' and inbox dead --tenant '' say why"
	}
	box := finding{"outbox", fine, fmt.Sprintf("pending: %d, held branches: %d, dead letters: %d, unreceipted: %d", s.Pending, stuck.Held, s.Dead, s.Unreceipted), ""}
	if stuck.Held+s.Dead+s.Unreceipted > 0 {
		box.state, box.do = worry, "postrider outbox ls --tenant '' says why, outbox requeue and outbox drop decide"
	}
	return []finding{runs, box}
}

const fromBackup = "stop the node; postrider restore FILE --db DB begins again from a backup"

func checkFile(db string, node sqlite.Node, x sqlite.Examination) finding {
	f := finding{"file", fine, fmt.Sprintf("%s is node %s, epoch %d, %s", db, node.Name, node.Epoch, size(float64(x.Bytes))), ""}
	switch {
	case x.Damage != "":
		f.state, f.what, f.do = failure, f.what+", and damaged: "+x.Damage, fromBackup
	case node.Older != "":
		f.state, f.what = failure, f.what+", and an older copy of itself, whose relay ships nothing: "+node.Older
		f.do = "stop the node; postrider restore " + db + " begins a new life of it"
	case x.Partly:
		f.what += fmt.Sprintf("; no damage in what could be read of it in %s", reading)
	default:
		f.what += ", without damage"
	}
	return f
}

func checkSchema(x sqlite.Examination) finding {
	if len(x.Differs) > 0 {
		return finding{"schema", failure, fmt.Sprintf("version %d, but somebody changed or removed %s", x.Version, strings.Join(x.Differs, ", ")), fromBackup}
	}
	return finding{"schema", fine, fmt.Sprintf("version %d", x.Version), ""}
}

func checkPragmas(x sqlite.Examination) finding {
	f := finding{"pragmas", fine, fmt.Sprintf("journal_mode %s, synchronous %d, foreign_keys %t", x.JournalMode, x.Synchronous, x.ForeignKeys), ""}
	switch {
	case x.Synchronous != 2 || !x.ForeignKeys:
		f.state, f.what, f.do = failure, f.what+" instead of wal, 2, true", "use a build of postrider that is not changed"
	case x.JournalMode != "wal":
		f.state, f.what, f.do = worry, f.what+" instead of wal, 2, true", "somebody changed the file; the next start of its node sets it right"
	}
	return f
}

// checkLocks says who runs on the database.
func (a *App) checkLocks() finding {
	f := finding{"lock", fine, "", ""}
	var parts []string
	for _, what := range []string{"node", "relay"} {
		who, runs, err := sqlite.Holder(a.db, "."+what)
		switch {
		case err != nil:
			f.state, f.do = worry, "run this as the user that the node runs as"
			parts = append(parts, fmt.Sprintf("whether a %s runs cannot be told: %s", what, err))
		case runs:
			parts = append(parts, fmt.Sprintf("a %s runs: %s", what, who))
		case who != "":
			parts = append(parts, fmt.Sprintf("no %s runs; the last one, %s, did not end in order, which its next start puts right", what, who))
		default:
			parts = append(parts, fmt.Sprintf("no %s runs", what))
		}
	}
	f.what = strings.Join(parts, "; ")
	return f
}

// Room on the disk below which a node has little time left, and none.
const (
	littleRoom = 64 << 20
	noRoom     = 1 << 20
)

func (a *App) checkDisk() finding {
	d, err := sqlite.DiskOf(a.db)
	if err != nil {
		return finding{"disk", failure, err.Error(), "--db FILE names the database; its folder has to be there"}
	}
	return diskFinding(d)
}

func diskFinding(d sqlite.Disk) finding {
	f := finding{"disk", fine, fmt.Sprintf("%s left in %s", size(d.Room), d.Folder), ""}
	switch {
	case d.Closed != nil:
		f.state, f.what, f.do = failure, fmt.Sprintf("no file can be made in %s: %s", d.Folder, d.Closed), "a node has to be able to; run this as its user"
	case d.Room < noRoom:
		f.state, f.do = failure, "make room: nothing can be committed without"
	case d.Risk != "":
		f.state, f.what, f.do = worry, fmt.Sprintf("%s, on %s: %s", f.what, d.Kind, d.Risk), "put the database on a local disk, with ext4 say"
	case d.Room < littleRoom:
		f.state, f.do = worry, "make room, or have the node keep less: --keep-shipped, --keep-steps"
	}
	return f
}

// checkClock compares the wall clock with what it said at the last transaction, 0: unknown.
func checkClock(now time.Time, lastUS int64) finding {
	f := finding{"clock", fine, stamp(now.UnixMicro()), ""}
	const set = "set it, by NTP say: certificates, epochs and timers with a date need it"
	last := time.UnixMicro(lastUS)
	known := sqlite.PlausibleClock(last)
	switch away := now.Sub(last); {
	case !sqlite.PlausibleClock(now):
		f.state, f.what, f.do = failure, f.what+" is before this program was written", set
	case known && away < -time.Minute:
		f.state, f.what, f.do = worry, fmt.Sprintf("%s is %s before the last transaction, of %s", f.what, -away.Round(time.Second), stamp(lastUS)), set
	case known && away > 365*24*time.Hour:
		f.state, f.what, f.do = worry, fmt.Sprintf("%s is %.0f days after the last transaction", f.what, away.Hours()/24), "if that is not so, set it"
	}
	return f
}

func checkBroker(ctx context.Context, d Doctor, node sqlite.Node, db string) finding {
	if d.Broker.URL == "" {
		return finding{"broker", skipped, "none is named", "--broker URL checks one"}
	}
	ask, err := epochAt(d.Broker, d.Topics)
	if err != nil {
		return failedCheck("broker", err)
	}
	name := node.Name
	if name == "" {
		name = "doctor"
	}
	began := time.Now()
	epoch, err := ask(ctx, name)
	switch {
	case err != nil:
		return failedCheck("broker", err)
	case node.Epoch != 0 && epoch > node.Epoch:
		return finding{"broker", failure, fmt.Sprintf("it knows epoch %d of node %s, this database has epoch %d: it is an older copy, and its relay ships nothing", epoch, name, node.Epoch),
			"stop the node; postrider restore " + db + " --broker URL begins a new life of it"}
	}
	return finding{"broker", fine, fmt.Sprintf("a message on %s came back after %s", d.Topics.NodeState(name), time.Since(began).Truncate(time.Millisecond)+time.Millisecond), ""}
}

func checkAgent(ctx context.Context, d Doctor, agent string) finding {
	name, _, _ := strings.Cut(agent, "=")
	check := "agent " + name
	dry, err := dryRunAgent(ctx, agent, d.Topics, d.StepTimeout)
	switch {
	case err != nil:
		f := failedCheck(check, err)
		if _, usage := errors.AsType[*UsageError](err); f.do == "" && !usage {
			f.do = "agent/README.md has what an agent is asked and may answer"
		}
		return f
	case dry.Said != "":
		return finding{check, worry, fmt.Sprintf("it answers, and refuses an input of type message with null: %s", dry.Said), "that is in order if it has to"}
	}
	return finding{check, fine, fmt.Sprintf("it decided a step in %s; events: %d, commands: %d, messages: %d", dry.Took.Truncate(time.Millisecond)+time.Millisecond, dry.Events, dry.Commands, dry.Messages), ""}
}

// size is a number of bytes for people.
func size(bytes float64) string {
	if math.IsInf(bytes, 1) {
		return "unlimited room"
	}
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	i := 0
	for ; bytes >= 1024 && i < len(units)-1; i++ {
		bytes /= 1024
	}
	return fmt.Sprintf("%.*f %s", min(i, 1), bytes, units[i])
}
