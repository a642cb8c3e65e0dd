package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
	"postrider/outbox"
)

// IntegrityCheckTimeout bounds the integrity check, whose snapshot makes a running node's WAL grow.
const IntegrityCheckTimeout = 5 * time.Second

// storeChecks is the result of the checks that read the database.
type storeChecks struct {
	findings  []Finding
	growth    growthCheck
	node      sqlite.Node // zero unless it is a readable node database
	openErr   error       // from opening it as a node database
	wallUS    int64       // wall-clock time of the last transaction in Unix microseconds; 0: unknown
	processes []string    // the kinds of process that lock such a database

	setup setup.Stored[setup.Node]
}

// checkStore checks the database's file, schema, pragmas and content.
func (ch *checker) checkStore(ctx context.Context) storeChecks {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()

	c := storeChecks{processes: []string{"node", "relay"}}
	skipRest := func(reason string, findings ...Finding) storeChecks { // skips the checks that have no finding
		c.findings, c.growth = findings, growthUnknown(StateSkip, reason)
		for _, check := range []string{"file", "schema", "pragmas", "inputs", "runs", "outbox"}[len(findings):] {
			c.findings = append(c.findings, Finding{check, StateSkip, reason, ""})
		}
		return c
	}

	const closed = "the database could not be read"
	schema := sqlite.NodeSchema("", ch.db)
	store, err := sqlite.Open(ctx, ch.db, schema, sqlite.Options{ReadOnly: true, Logger: ch.log})
	c.openErr = err
	if errors.Is(err, sqlite.ErrForeign) {
		if c, ok := ch.checkFoldStore(ctx); ok {
			c.openErr = err
			return c
		}
	}

	folder, ferr := os.Stat(filepath.Dir(ch.db))
	switch {
	case errors.Is(err, sqlite.ErrNotFound) && ferr == nil && folder.IsDir():
		advice := cmp.Or(ch.missingHint, "start a node to create it, or select another with --db FILE")
		return skipRest("there is no database",
			Finding{"file", StateWarn, "database " + ch.db + " does not exist yet", advice})
	case errors.Is(err, sqlite.ErrOlder):
		return skipRest(closed, Finding{"file", StateOK, ch.db, ""},
			Finding{"schema", StateWarn, err.Error(), cmdkit.DiagnosticHint(err)})
	case errors.Is(err, sqlite.ErrNewer):
		return skipRest(closed, Finding{"file", StateOK, ch.db, ""}, failedCheck("schema", err))
	case err != nil:
		return skipRest(closed, failedCheck("file", err))
	}
	defer store.Close()

	c.growth = checkNodeGrowth(ctx, store) // first, because the other checks can use up the time on a large file
	checkCtx, end := context.WithTimeout(ctx, IntegrityCheckTimeout)
	defer end()
	var x sqlite.Examination
	if c.node, err = sqlite.ReadNode(ctx, store); err == nil {
		x, err = store.Examine(ctx, checkCtx, schema)
	}
	if err != nil {
		return skipRest(closed, failedCheck("file", err))
	}

	c.findings = slices.Concat([]Finding{checkFile(ch.db, c.node, x), checkSchema(x), checkPragmas(x),
		checkInputs(ctx, store)}, c.growth.checkAppSize(checkCtx, store),
		checkStuck(ctx, store), checkDamage(ctx, store), checkReports(ch.db), checkFolds(ctx, store))
	if c.setup, err = setup.ReadNode(ctx, store); err != nil {
		c.findings = append(c.findings, Finding{"setup", StateWarn, err.Error(), ""})
	}
	c.findings = append(c.findings, checkDevices(ctx, store, c.setup.Report.Agents)...)
	c.findings = append(c.findings, checkMigrations(ctx, store, ch.migrations)...)

	c.wallUS = x.WallUS
	return c
}

// checkDevices returns a finding for each device without a working run.
func checkDevices(ctx context.Context, store *sqlite.Store, agents []setup.Agent) (found []Finding) {
	unwatched, err := setup.UnwatchedDevices(ctx, store, agents)
	if err != nil {
		return []Finding{failedCheck("device", err)}
	}

	for _, line := range unwatched {
		found = append(found, Finding{"device", StateWarn, line, ""})
	}
	return found
}

func checkInputs(ctx context.Context, store *sqlite.Store) Finding {
	switch warning, err := executor.Intake(ctx, store, ""); {
	case err != nil:
		return failedCheck("inputs", err)
	case warning != "":
		return Finding{"inputs", StateWarn, warning,
			"set the limits with the node's --min-free-disk, --max-wal and --max-backlog"}
	}
	return Finding{"inputs", StateOK, "not close to any limit", ""}
}

// checkStuck counts the runs, inputs and records that need an operator. It returns the findings "runs" and "outbox".
func checkStuck(ctx context.Context, store *sqlite.Store) []Finding {
	stuck, err := query.CountStuck(ctx, store)
	var s outbox.Stats
	if err == nil {
		s, err = outbox.New(store, "").Stats(ctx, "")
	}
	var waiting []query.InputInfo
	if err == nil {
		waiting, err = query.WaitingCommands(ctx, store, 1)
	}
	if err != nil {
		return []Finding{failedCheck("runs", err), failedCheck("outbox", err)}
	}

	runs := Finding{"runs", StateOK, fmt.Sprintf("paused: %d, dead inputs: %d", stuck.Paused, stuck.DeadInputs), ""}
	if stuck.Paused+stuck.DeadInputs > 0 {
		runs.State, runs.Hint = StateWarn,
			"run postrider runs ls --tenant '' and inbox dead --tenant '' to see the causes"
	}
	if stuck.UncertainCalls+stuck.AwaitingApproval > 0 {
		runs.Detail += fmt.Sprintf(", uncertain calls: %d, calls awaiting approval: %d", stuck.UncertainCalls,
			stuck.AwaitingApproval)
		runs.State, runs.Hint = StateWarn,
			strings.TrimPrefix(runs.Hint+
				"; run postrider calls ls --tenant '' --status uncertain,awaiting_approval to list the calls", "; ")
	}
	if stuck.FailingTransactions > 0 {
		runs.Detail += fmt.Sprintf(", calls whose transaction fails: %d", stuck.FailingTransactions)
		runs.State = StateWarn
		runs.Hint = strings.TrimPrefix(runs.Hint+"; run postrider calls ls --tenant '' --status pending to see their errors", "; ")
	}
	if stuck.PendingFailures > 0 {
		runs.Detail += fmt.Sprintf(", pending failures: %d", stuck.PendingFailures)
		runs.State = StateWarn
		runs.Hint = strings.TrimPrefix(runs.Hint+"; run postrider runs ls --tenant '' --pending-failure to list them", "; ")
	}
	if len(waiting) > 0 {
		runs.Detail += ", and a command waits for an earlier one"
		runs.State = StateWarn
		runs.Hint = strings.TrimPrefix(runs.Hint+"; run postrider inbox ls --tenant '' to see its sender", "; ")
	}

	box := Finding{"outbox", StateOK,
		fmt.Sprintf("pending: %d, held branches: %d, dead letters: %d, unreceipted: %d", s.Pending, stuck.Held, s.Dead,
			s.Unreceipted), ""}
	if stuck.Held+s.Dead+s.Unreceipted > 0 {
		box.State, box.Hint = StateWarn,
			"run postrider outbox ls --tenant '' to see the causes, then outbox requeue or outbox drop"
	}
	if earlier, _, err := outbox.New(store, "").EarlierBacklog(ctx); err != nil {
		box = failedCheck("outbox", err)
	} else if earlier > 0 {
		box.Detail += fmt.Sprint(", runs with a backlog from before --broker off: ", earlier)
		box.State, box.Hint = StateWarn, strings.TrimPrefix(box.Hint+"; "+setup.BacklogHint, "; ")
	}
	return []Finding{checkQueues(ctx, store, runs), box}
}

// RestoreHint is the remedy for a node database that cannot be repaired.
const RestoreHint = "stop the node, then restore a backup with postrider restore FILE --db DB"

func checkFile(db string, node sqlite.Node, x sqlite.Examination) Finding {
	owner := fmt.Sprintf("node %s, epoch %d", node.Name, node.Epoch)
	if node.Older != "" && x.Damage == "" {
		return Finding{"file", StateFail,
			fmt.Sprintf("%s: %s, %s, an outdated copy of the database, so its relay ships nothing: %s", db, owner,
				units.RoughSize(float64(x.Bytes)), node.Older),
			fmt.Sprintf("stop the node, then run postrider restore %s --db %[1]s to start a new epoch", db)}
	}
	return fileFinding(db, owner, x)
}

// fileFinding reports the result of the integrity check. owner describes the node or fold that the database belongs to.
func fileFinding(db, owner string, x sqlite.Examination) Finding {
	f := Finding{"file", StateOK, fmt.Sprintf("%s: %s, %s", db, owner, units.RoughSize(float64(x.Bytes))), ""}
	switch {
	case x.Damage != "":
		f.State, f.Detail, f.Hint = StateFail, f.Detail+", corrupt: "+x.Damage, SalvageHint
	case x.Partly:
		f.Detail += fmt.Sprintf(", no corruption found in the part checked within %s", IntegrityCheckTimeout)
	default:
		f.Detail += ", no corruption found"
	}
	return f
}

func checkSchema(x sqlite.Examination) Finding {
	if len(x.Differs) > 0 {
		return Finding{"schema", StateFail,
			fmt.Sprintf("version %d, but these objects were changed or removed: %s", x.Version,
				strings.Join(x.Differs, ", ")), RestoreHint}
	}
	return Finding{"schema", StateOK, fmt.Sprintf("version %d", x.Version), ""}
}

func checkPragmas(x sqlite.Examination) Finding {
	f := Finding{"pragmas", StateOK,
		fmt.Sprintf("journal_mode %s, synchronous %d, foreign_keys %t", x.JournalMode, x.Synchronous,
			x.ForeignKeys), ""}
	switch {
	case x.Synchronous != 2 || !x.ForeignKeys:
		f.State, f.Detail, f.Hint = StateFail, f.Detail+" (expected wal, 2, true)",
			"use an unmodified build of postrider"
	case x.JournalMode != "wal":
		f.State, f.Detail, f.Hint = StateWarn, f.Detail+" (expected wal, 2, true)",
			"start the node to reset the journal mode, which was changed outside postrider"
	}
	return f
}

// checkFolds reports the known folds that are far behind or have lost records, and events that no fold
// confirms. It returns no finding if no fold is known.
func checkFolds(ctx context.Context, store *sqlite.Store) []Finding {
	folds, err := outbox.New(store, "").Folds(ctx)
	switch warning, overdue := outbox.FoldWarning(folds), outbox.OverdueWarning(folds); {
	case err != nil:
		return []Finding{failedCheck("folds", err)}
	case overdue != "":
		if warning != "" {
			overdue += "; " + warning
		}
		return []Finding{{"folds", StateWarn, overdue,
			"check the fold and the link to it, and raise any --max-disk if the repair takes time; " +
				"if the fold was permanently removed, run postrider outbox forget FOLD"}}
	case warning != "":
		return []Finding{{"folds", StateWarn, warning,
			"start the fold, and raise any --max-disk if that takes time; " +
				"if the fold was permanently removed, run postrider outbox forget FOLD"}}
	case len(folds) > 0:
		return []Finding{{"folds", StateOK,
			fmt.Sprintf("known: %d, none is close to losing records to retention", len(folds)), ""}}
	}
	return nil
}

// checkFoldStore is checkStore for a fold database. ok is false if the file cannot be opened as one.
func (ch *checker) checkFoldStore(ctx context.Context) (c storeChecks, ok bool) {
	f, err := fold.Open(ctx, ch.db, fold.Options{Store: sqlite.Options{ReadOnly: true, Logger: ch.log}})
	if err != nil {
		return c, false
	}
	defer f.Close()

	c.processes = []string{"fold"}
	c.growth = growthCheck{bounds: []bound{{"events", []string{"--keep-for"}}},
		advice: "to bound the size, start the fold with %s, or shorten that period"}
	if c.growth.Growth, err = f.Growth(ctx); err != nil {
		c.growth = growthUnknown(StateWarn, err.Error())
	}

	checkCtx, end := context.WithTimeout(ctx, IntegrityCheckTimeout)
	defer end()
	x, err := f.Examine(ctx, checkCtx)
	if err != nil {
		c.findings = []Finding{failedCheck("file", err)}
		return c, true
	}

	c.findings, c.wallUS = []Finding{fileFinding(ch.db, "fold "+f.Name(), x), checkSchema(x), checkPragmas(x)}, x.WallUS
	for i := range c.findings[:2] {
		if c.findings[i].State == StateFail {
			c.findings[i].Hint = "stop the fold and replace the file with a backup, or start with a new file, " +
				"which requests the events that the nodes still have"
		}
	}
	return c, true
}
