package cli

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
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// failedCheck returns the finding for a check that failed with err.
func failedCheck(check string, err error) finding {
	hint := hintOf(err)
	if hint == "" {
		hint = diagnosticHint(err)
	}
	return finding{check, stateFail, err.Error(), hint}
}

// integrityCheckTimeout bounds the integrity check, whose snapshot makes a running node's WAL grow.
const integrityCheckTimeout = 5 * time.Second

// storeChecks is the result of the checks that read the database.
type storeChecks struct {
	findings  []finding
	growth    growthCheck
	node      sqlite.Node // zero unless it is a readable node database
	wallUS    int64       // wall-clock time of the last transaction in Unix microseconds; 0: unknown
	processes []string    // the kinds of process that lock such a database
}

// checkStore checks the database's file, schema, pragmas and content.
func (a *app) checkStore(ctx context.Context) storeChecks {
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	c := storeChecks{processes: []string{"node", "relay"}}
	skipRest := func(reason string, findings ...finding) storeChecks { // skips the checks that have no finding
		c.findings, c.growth = findings, growthUnknown(stateSkip, reason)
		for _, check := range []string{"file", "schema", "pragmas", "inputs", "runs", "outbox"}[len(findings):] {
			c.findings = append(c.findings, finding{check, stateSkip, reason, ""})
		}
		return c
	}
	const closed = "the database could not be read"
	schema := sqlite.NodeSchema("", a.db)
	store, err := sqlite.Open(ctx, a.db, schema, sqlite.Options{ReadOnly: true, Logger: a.Log})
	if errors.Is(err, sqlite.ErrForeign) {
		if c, ok := a.checkFoldStore(ctx); ok {
			return c
		}
	}
	folder, ferr := os.Stat(filepath.Dir(a.db))
	switch {
	case errors.Is(err, sqlite.ErrNotFound) && ferr == nil && folder.IsDir():
		advice := cmp.Or(serviceDatabaseHint(a.db), "start a node to create it, or select another with --db FILE")
		return skipRest("there is no database", finding{"file", stateWarn, "database " + a.db + " does not exist yet", advice})
	case errors.Is(err, sqlite.ErrOlder):
		return skipRest(closed, finding{"file", stateOK, a.db, ""}, finding{"schema", stateWarn, err.Error(), diagnosticHint(err)})
	case errors.Is(err, sqlite.ErrNewer):
		return skipRest(closed, finding{"file", stateOK, a.db, ""}, failedCheck("schema", err))
	case err != nil:
		return skipRest(closed, failedCheck("file", err))
	}
	defer store.Close()
	c.growth = checkNodeGrowth(ctx, store) // first, because the other checks can use up the time on a large file
	checkCtx, end := context.WithTimeout(ctx, integrityCheckTimeout)
	defer end()
	var x sqlite.Examination
	if c.node, err = sqlite.ReadNode(ctx, store); err == nil {
		x, err = store.Examine(ctx, checkCtx, schema)
	}
	if err != nil {
		return skipRest(closed, failedCheck("file", err))
	}
	c.findings = slices.Concat([]finding{checkFile(a.db, c.node, x), checkSchema(x), checkPragmas(x), checkInputs(ctx, store)},
		checkStuck(ctx, store), checkDamage(ctx, store), checkFolds(ctx, store))
	c.wallUS = x.WallUS
	return c
}

func checkInputs(ctx context.Context, store *sqlite.Store) finding {
	switch warning, err := executor.Intake(ctx, store, ""); {
	case err != nil:
		return failedCheck("inputs", err)
	case warning != "":
		return finding{"inputs", stateWarn, warning, "set the limits with the node's --min-free-disk, --max-wal and --max-backlog"}
	}
	return finding{"inputs", stateOK, "not close to any limit", ""}
}

// checkStuck counts the runs, inputs and records that need an operator. It returns the findings "runs" and "outbox".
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
		runs.state, runs.hint = stateWarn, "run postrider runs ls --tenant '' and inbox dead --tenant '' to see the causes"
	}
	if stuck.UncertainCalls+stuck.AwaitingApproval > 0 {
		runs.detail += fmt.Sprintf(", uncertain calls: %d, calls awaiting approval: %d", stuck.UncertainCalls, stuck.AwaitingApproval)
		runs.state, runs.hint = stateWarn, strings.TrimPrefix(runs.hint+"; run postrider calls ls --tenant '' --status uncertain,awaiting_approval to list the calls", "; ")
	}
	box := finding{"outbox", stateOK, fmt.Sprintf("pending: %d, held branches: %d, dead letters: %d, unreceipted: %d", s.Pending, stuck.Held, s.Dead, s.Unreceipted), ""}
	if stuck.Held+s.Dead+s.Unreceipted > 0 {
		box.state, box.hint = stateWarn, "run postrider outbox ls --tenant '' to see the causes, then outbox requeue or outbox drop"
	}
	return []finding{runs, box}
}

const restoreHint = "stop the node, then restore a backup with postrider restore FILE --db DB"

func checkFile(db string, node sqlite.Node, x sqlite.Examination) finding {
	owner := fmt.Sprintf("node %s, epoch %d", node.Name, node.Epoch)
	if node.Older != "" && x.Damage == "" {
		return finding{"file", stateFail,
			fmt.Sprintf("%s: %s, %s, an outdated copy of the database, so its relay ships nothing: %s", db, owner, size(float64(x.Bytes)), node.Older),
			fmt.Sprintf("stop the node, then run postrider restore %s --db %[1]s to start a new epoch", db)}
	}
	return fileFinding(db, owner, x)
}

// fileFinding reports the result of the integrity check. owner describes the node or fold that the database belongs to.
func fileFinding(db, owner string, x sqlite.Examination) finding {
	f := finding{"file", stateOK, fmt.Sprintf("%s: %s, %s", db, owner, size(float64(x.Bytes))), ""}
	switch {
	case x.Damage != "":
		f.state, f.detail, f.hint = stateFail, f.detail+", corrupt: "+x.Damage, salvageHint
	case x.Partly:
		f.detail += fmt.Sprintf(", no corruption found in the part checked within %s", integrityCheckTimeout)
	default:
		f.detail += ", no corruption found"
	}
	return f
}

func checkSchema(x sqlite.Examination) finding {
	if len(x.Differs) > 0 {
		return finding{"schema", stateFail, fmt.Sprintf("version %d, but these objects were changed or removed: %s", x.Version, strings.Join(x.Differs, ", ")), restoreHint}
	}
	return finding{"schema", stateOK, fmt.Sprintf("version %d", x.Version), ""}
}

func checkPragmas(x sqlite.Examination) finding {
	f := finding{"pragmas", stateOK, fmt.Sprintf("journal_mode %s, synchronous %d, foreign_keys %t", x.JournalMode, x.Synchronous, x.ForeignKeys), ""}
	switch {
	case x.Synchronous != 2 || !x.ForeignKeys:
		f.state, f.detail, f.hint = stateFail, f.detail+" (expected wal, 2, true)", "use an unmodified build of postrider"
	case x.JournalMode != "wal":
		f.state, f.detail, f.hint = stateWarn, f.detail+" (expected wal, 2, true)", "start the node to reset the journal mode, which was changed outside postrider"
	}
	return f
}
