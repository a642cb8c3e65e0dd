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
	hint := hintOf(err)
	if hint == "" {
		hint = diagnosticHint(err)
	}
	return finding{check, stateFail, err.Error(), hint}
}

// integrityCheckTimeout bounds the integrity check, whose snapshot makes a running node's WAL grow.
const integrityCheckTimeout = 5 * time.Second

// checkStore looks at the file, its schema, pragmas and content. wallUS is what the clock said at the last transaction; 0: unknown.
func (a *app) checkStore(ctx context.Context) (all []finding, node sqlite.Node, wallUS int64) {
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	skip := func(reason string, checks ...string) { // these, and all that need it open
		for _, c := range append(checks, "pragmas", "inputs", "runs", "outbox") {
			all = append(all, finding{c, stateSkip, reason, ""})
		}
	}
	const closed = "the database could not be read"
	schema := sqlite.NodeSchema("", a.db)
	store, err := sqlite.Open(ctx, a.db, schema, sqlite.Options{ReadOnly: true, Logger: a.Log})
	folder, ferr := os.Stat(filepath.Dir(a.db))
	switch {
	case errors.Is(err, sqlite.ErrNotFound) && ferr == nil && folder.IsDir():
		all = append(all, finding{"file", stateWarn, "there is no database " + a.db + " yet", "the first start of a node makes it; --db FILE names another one"})
		skip("there is no database", "schema")
		return all, node, 0
	case errors.Is(err, sqlite.ErrOlder):
		all = append(all, finding{"file", stateOK, a.db, ""}, finding{"schema", stateWarn, err.Error(), diagnosticHint(err)})
		skip(closed)
		return all, node, 0
	case errors.Is(err, sqlite.ErrNewer):
		all = append(all, finding{"file", stateOK, a.db, ""}, failedCheck("schema", err))
		skip(closed)
		return all, node, 0
	case err != nil:
		all = append(all, failedCheck("file", err))
		skip(closed, "schema")
		return all, node, 0
	}
	defer store.Close()
	checkCtx, end := context.WithTimeout(ctx, integrityCheckTimeout)
	defer end()
	var x sqlite.Examination
	if node, err = sqlite.ReadNode(ctx, store); err == nil {
		x, err = store.Examine(ctx, checkCtx, schema)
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
	switch warning, err := executor.Intake(ctx, store, ""); {
	case err != nil:
		return failedCheck("inputs", err)
	case warning != "":
		return finding{"inputs", stateWarn, warning, "--min-free-disk, --max-wal and --max-backlog of the node set the limits"}
	}
	return finding{"inputs", stateOK, "no limit is near", ""}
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
	runs := finding{"runs", stateOK, fmt.Sprintf("paused: %d, dead inputs: %d", stuck.Paused, stuck.DeadInputs), ""}
	if stuck.Paused+stuck.DeadInputs > 0 {
		runs.state, runs.hint = stateWarn, "postrider runs ls --tenant '' and inbox dead --tenant '' say why"
	}
	box := finding{"outbox", stateOK, fmt.Sprintf("pending: %d, held branches: %d, dead letters: %d, unreceipted: %d", s.Pending, stuck.Held, s.Dead, s.Unreceipted), ""}
	if stuck.Held+s.Dead+s.Unreceipted > 0 {
		box.state, box.hint = stateWarn, "postrider outbox ls --tenant '' says why, outbox requeue and outbox drop decide"
	}
	return []finding{runs, box}
}

const restoreHint = "stop the node; postrider restore FILE --db DB begins again from a backup"

func checkFile(db string, node sqlite.Node, x sqlite.Examination) finding {
	f := finding{"file", stateOK, fmt.Sprintf("%s is node %s, epoch %d, %s", db, node.Name, node.Epoch, size(float64(x.Bytes))), ""}
	switch {
	case x.Damage != "":
		f.state, f.detail, f.hint = stateFail, f.detail+", and damaged: "+x.Damage, restoreHint
	case node.Older != "":
		f.state, f.detail = stateFail, f.detail+", and an older copy of itself, whose relay ships nothing: "+node.Older
		f.hint = "stop the node; postrider restore " + db + " begins a new life of it"
	case x.Partly:
		f.detail += fmt.Sprintf("; no damage in what could be read of it in %s", integrityCheckTimeout)
	default:
		f.detail += ", without damage"
	}
	return f
}

func checkSchema(x sqlite.Examination) finding {
	if len(x.Differs) > 0 {
		return finding{"schema", stateFail, fmt.Sprintf("version %d, but somebody changed or removed %s", x.Version, strings.Join(x.Differs, ", ")), restoreHint}
	}
	return finding{"schema", stateOK, fmt.Sprintf("version %d", x.Version), ""}
}

func checkPragmas(x sqlite.Examination) finding {
	f := finding{"pragmas", stateOK, fmt.Sprintf("journal_mode %s, synchronous %d, foreign_keys %t", x.JournalMode, x.Synchronous, x.ForeignKeys), ""}
	switch {
	case x.Synchronous != 2 || !x.ForeignKeys:
		f.state, f.detail, f.hint = stateFail, f.detail+" instead of wal, 2, true", "use a build of postrider that is not changed"
	case x.JournalMode != "wal":
		f.state, f.detail, f.hint = stateWarn, f.detail+" instead of wal, 2, true", "somebody changed the file; the next start of its node sets it right"
	}
	return f
}

// checkLocks says who runs on the database.
func (a *app) checkLocks() finding {
	f := finding{"lock", stateOK, "", ""}
	var parts []string
	for _, what := range []string{"node", "relay"} {
		holder, runs, err := sqlite.LockHolder(a.db, "."+what)
		switch {
		case err != nil:
			f.state, f.hint = stateWarn, "run this as the user that the node runs as"
			parts = append(parts, fmt.Sprintf("whether a %s runs cannot be told: %s", what, err))
		case runs:
			parts = append(parts, fmt.Sprintf("a %s runs: %s", what, holder))
		case holder != "":
			parts = append(parts, fmt.Sprintf("no %s runs; the last one, %s, did not end in order, which its next start puts right", what, holder))
		default:
			parts = append(parts, fmt.Sprintf("no %s runs", what))
		}
	}
	f.detail = strings.Join(parts, "; ")
	return f
}

// Room on the disk below which a node has little time left, and none.
const (
	lowDiskBytes  = 64 << 20
	fullDiskBytes = 1 << 20
)

func (a *app) checkDisk() finding {
	d, err := sqlite.DiskOf(a.db)
	if err != nil {
		return finding{"disk", stateFail, err.Error(), "--db FILE names the database; its folder has to be there"}
	}
	return diskFinding(d)
}

func diskFinding(d sqlite.Disk) finding {
	f := finding{"disk", stateOK, fmt.Sprintf("%s left in %s", size(d.FreeBytes), d.Dir), ""}
	switch {
	case d.WriteErr != nil:
		f.state, f.detail, f.hint = stateFail, fmt.Sprintf("no file can be made in %s: %s", d.Dir, d.WriteErr), "a node has to be able to; run this as its user"
	case d.FreeBytes < fullDiskBytes:
		f.state, f.hint = stateFail, "make room: nothing can be committed without"
	case d.Risk != "":
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s, on %s: %s", f.detail, d.FileSystem, d.Risk), "put the database on a local disk, with ext4 say"
	case d.FreeBytes < lowDiskBytes:
		f.state, f.hint = stateWarn, "make room, or have the node keep less: --keep-shipped, --keep-steps"
	}
	return f
}

// checkClock compares the wall clock with what it said at the last transaction, 0: unknown.
func checkClock(now time.Time, lastUS int64) finding {
	f := finding{"clock", stateOK, timestamp(now.UnixMicro()), ""}
	const set = "set it, by NTP say: certificates, epochs and timers with a date need it"
	last := time.UnixMicro(lastUS)
	known := sqlite.PlausibleClock(last)
	switch elapsed := now.Sub(last); {
	case !sqlite.PlausibleClock(now):
		f.state, f.detail, f.hint = stateFail, f.detail+" is before this program was written", set
	case known && elapsed < -time.Minute:
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s is %s before the last transaction, of %s", f.detail, -elapsed.Round(time.Second), timestamp(lastUS)), set
	case known && elapsed > 365*24*time.Hour:
		f.state, f.detail, f.hint = stateWarn, fmt.Sprintf("%s is %.0f days after the last transaction", f.detail, elapsed.Hours()/24), "if that is not so, set it"
	}
	return f
}

func checkBroker(ctx context.Context, d doctorFlags, node sqlite.Node, db string) finding {
	if d.Broker.URL == "" {
		return finding{"broker", stateSkip, "none is named", "--broker URL checks one"}
	}
	lookUp, err := epochLookup(d.Broker, d.Topics)
	if err != nil {
		return failedCheck("broker", err)
	}
	name := node.Name
	if name == "" {
		name = "doctor"
	}
	began := time.Now()
	epoch, err := lookUp(ctx, name)
	switch {
	case err != nil:
		return failedCheck("broker", err)
	case node.Epoch != 0 && epoch > node.Epoch:
		return finding{"broker", stateFail, fmt.Sprintf("it knows epoch %d of node %s, this database has epoch %d: it is an older copy, and its relay ships nothing", epoch, name, node.Epoch),
			"stop the node; postrider restore " + db + " --broker URL begins a new life of it"}
	}
	return finding{"broker", stateOK, fmt.Sprintf("a message on %s came back after %s", d.Topics.NodeState(name), time.Since(began).Truncate(time.Millisecond)+time.Millisecond), ""}
}

func checkAgent(ctx context.Context, d doctorFlags, agent string) finding {
	name, _, _ := strings.Cut(agent, "=")
	check := "agent " + name
	dry, err := dryRunAgent(ctx, agent, d.Topics, d.StepTimeout)
	switch {
	case err != nil:
		f := failedCheck(check, err)
		if _, usage := errors.AsType[*usageError](err); f.hint == "" && !usage {
			f.hint = "agent/README.md has what an agent is asked and may answer"
		}
		return f
	case dry.Said != "":
		return finding{check, stateWarn, fmt.Sprintf("it answers, and refuses an input of type message with null: %s", dry.Said), "that is in order if it has to"}
	}
	return finding{check, stateOK, fmt.Sprintf("it decided a step in %s; events: %d, commands: %d, messages: %d", dry.Took.Truncate(time.Millisecond)+time.Millisecond, dry.Events, dry.Commands, dry.Messages), ""}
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
