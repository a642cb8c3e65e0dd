// Package doctor runs the checks of postrider doctor: the database, its host, the broker, the tools, the agents and
// the settings. It never changes or creates a database, and the node may be running. Findings can contain untrusted
// text, which the caller must escape.
package doctor

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"postrider/agent"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// Options selects what to check.
type Options struct {
	config.Settings
	DB          string // path of a node or fold database
	MissingHint string // replaces the default hint if DB does not exist

	tools     agent.Tools // set once the tools are checked
	toolNames []string    // the names of the tools, with SERVER.* for a server that has failed
}

// Finding is the result of one check.
type Finding struct{ Check, State, Detail, Hint string }

// The states of a finding. Only StateFail makes the command fail.
const (
	StateOK   = "ok"
	StateWarn = "warn"
	StateFail = "fail"
	StateSkip = "skip" // nothing could be checked
)

// failedCheck returns the finding for a check that failed with err.
func failedCheck(check string, err error) Finding {
	hint := cmdkit.HintOf(err)
	if hint == "" {
		hint = cmdkit.DiagnosticHint(err)
	}
	return Finding{check, StateFail, err.Error(), hint}
}

// Report is the result of all checks.
type Report struct {
	Findings []Finding // in the order in which they are printed
	growth   growthCheck
}

// JSON returns one of the report's findings as a JSON object.
func (r Report) JSON(f *Finding) []byte {
	fields := []any{"check", f.Check, "state", f.State, "what", f.Detail, "do", f.Hint}
	if f.Check == "growth" {
		fields = append(fields, r.growth.fields()...)
	}
	return ops.Object(fields...)
}

// checker runs the checks that need the database's files.
type checker struct {
	db          string
	missingHint string
	migrations  []sqlite.Migration
	log         *slog.Logger
}

// Run runs all checks. It returns an error only if ctx ends first; a check that fails is a finding.
func Run(ctx context.Context, d Options) (Report, error) {
	ch := &checker{db: d.DB, missingHint: d.MissingHint, migrations: d.Builtin.Migrations, log: d.Logger}
	store := ch.checkStore(ctx)
	node := store.node
	store.growth.assume(&d.Retention)
	all := append(store.findings, ch.checkLocks(store.processes), ch.checkDisk(), store.growth.finding(),
		checkEpoch(checkClock(time.Now(), store.wallUS), time.Now(), node.Epoch))
	all = append(all, store.growth.restoreFindings()...)
	if node.Name == "" {
		node.Name = d.Name
	}

	var each sync.WaitGroup // the broker and agent checks can be slow, so they run concurrently
	var broker, device []Finding
	rest := make([]Finding, len(d.AgentSpecs))
	each.Go(func() { broker = ch.checkBrokers(ctx, d, node) })
	each.Go(func() { device = ch.checkDeviceBroker(ctx, d.DeviceBroker, node) })

	apps, appFindings := checkApps(ctx, d)
	withTools := d
	toolFindings, closeTools := checkTools(ctx, &withTools, apps)
	defer closeTools()

	var settings []Finding
	var appTools []string
	if apps != nil { // otherwise appFindings has the cause for which serve would stop
		defer cmdkit.CloseApps(ctx, apps)
		settings = append(suggestUnattended(d, apps), checkSettings(ctx, withTools, apps, store)...)
		appTools = apps.ToolNames()
	}
	toolFindings = append(toolFindings, checkReportedPatterns(store.setup, d.Calls, appTools)...)

	for i, spec := range d.AgentSpecs {
		each.Go(func() { rest[i] = checkAgent(ctx, withTools, spec) })
	}
	each.Wait()
	if ctx.Err() != nil {
		return Report{}, errors.New("the checks were interrupted")
	}

	if !d.HostsAgents() {
		rest = append(rest, Finding{"agents", StateSkip, "no app or agent specified",
			"use --app COMMAND or --agent NAME=KIND:SPEC to check one"})
	}
	findings := slices.Concat(all, broker, device, appFindings, toolFindings, rest, settings, checkInputAccess(d, store),
		ch.referToHealth())
	return Report{Findings: findings, growth: store.growth}, nil
}

// referToHealth returns a finding if the node is running, because some of its problems are not in the database.
func (ch *checker) referToHealth() []Finding {
	if _, runs, _ := sqlite.LockHolder(ch.db, ".node"); !runs { // the lock check reports an error
		return nil
	}
	return []Finding{{"health", StateSkip,
		"only the running node knows of stranded runs, failed reloads and recent failures", "run postrider health"}}
}
