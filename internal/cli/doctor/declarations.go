package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/host/app"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/record/journal"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// ineffective returns the finding for a declaration or a flag that cannot take effect.
func ineffective(detail, hint string) Finding { return Finding{"declaration", StateWarn, detail, hint} }

// warning converts a warning that a node would log.
func warning(message string, args []any) Finding {
	var pairs []string
	for pair := range slices.Chunk(args, 2) {
		pairs = append(pairs, fmt.Sprintf("%v %v", pair...))
	}
	return ineffective(message+": "+strings.Join(pairs, ", "), "correct or remove it")
}

// checkReception reports the apps' subscriptions if no process would receive their messages.
func checkReception(d Options, apps *app.Set) []Finding {
	if _, relays, _ := sqlite.LockHolder(d.DB, ".relay"); relays || !d.NoRelay || len(apps.Plan().Subscriptions) == 0 {
		return nil
	}
	return []Finding{ineffective("with --no-relay, the node does not receive the apps' subscriptions, and no relay is running",
		d.RelayHint())}
}

// checkStoredRuns reports the runs in the database that do not fit the settings.
func checkStoredRuns(ctx context.Context, d Options, apps *app.Set, sources []ingress.RunSource) (found []Finding) {
	ctx, cancel := context.WithTimeout(ctx, cmdkit.DatabaseTimeout)
	defer cancel()

	store, err := sqlite.Open(ctx, d.DB, sqlite.NodeSchema("", d.DB), sqlite.Options{ReadOnly: true})
	if err != nil { // checkStore reports it
		return nil
	}
	defer store.Close()

	for _, s := range sources {
		if s.Node != "" || s.Run == "" || s.Filter != "" && strings.Contains(s.Run, "{") {
			continue
		}

		switch run, err := query.Show(ctx, store, record.DefaultTenant, record.ResolveRun(s.Run)); {
		case err != nil: // the run does not exist yet, or checkStore reports the damage
		case run.Agent != s.Agent:
			found = append(found, ineffective(fmt.Sprintf("the run of '%s' belongs to agent %s", s, run.Agent),
				"name another run"))
		case journal.HasEnded(run.State):
			found = append(found, ineffective(fmt.Sprintf("the workflow of '%s' has finished", s), "name another run"))
		case run.Status == "done" || run.Status == "failed":
			found = append(found, ineffective(fmt.Sprintf("the run of '%s' is %s", s, run.Status),
				"to let it accept inputs again, run postrider runs reopen "+run.Run))
		}
	}

	given := slices.AppendSeq(cmdkit.SpecNames(d.AgentSpecs), maps.Keys(apps.Plan().Agents))
	given = slices.AppendSeq(given, maps.Keys(d.Builtin.Agents))
	return append(found, checkFormerAgents(ctx, d, store, given)...)
}

// checkFormerAgents reports the agents that have unfinished runs, but are not among the given ones. The settings may
// describe a part of the node, so an agent that the node still hosts counts only if a new one may have replaced it.
func checkFormerAgents(ctx context.Context, d Options, store *sqlite.Store, given []string) (found []Finding) {
	const check = "former agent"
	stored, _ := query.HostedAgents(ctx, store) // FormerAgents meets the same error
	adds := slices.ContainsFunc(given, func(name string) bool {
		return !slices.ContainsFunc(stored, func(a query.AgentInfo) bool { return a.Name == name && a.Hosted })
	})

	former, err := setup.FormerAgents(ctx, store, func(name string, hosted bool) bool {
		_, routed := d.Routes[name]
		wasBuiltIn := d.Program != "" &&
			slices.ContainsFunc(stored, func(a query.AgentInfo) bool { return a.Name == name && a.Kind == "go" })
		return !routed && !slices.Contains(given, name) && (!hosted || adds || wasBuiltIn)
	})
	if err != nil {
		return []Finding{{check, StateSkip, err.Error(), ""}}
	}

	for _, a := range former {
		found = append(found, Finding{check, StateWarn, fmt.Sprintf("agent %s is not hosted with these settings, so another "+
			"agent's inputs for its runs become dead letters; unfinished runs: %d", a.Name, a.Runs), a.Remedy()})
	}
	return found
}
