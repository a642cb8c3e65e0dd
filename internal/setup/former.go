package setup

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// FormerAgentsSQL selects the names of the former agents: those that the node has hosted, and now neither hosts nor routes.
// The usual cause is a renamed class. Their runs keep their names, and accept no input for another agent.
const FormerAgentsSQL = "(SELECT name FROM agent WHERE hosted = 0 AND name NOT IN (SELECT agent FROM route))"

// FormerAgent is an agent that has left unfinished runs behind.
type FormerAgent struct {
	Name        string
	Runs        int64
	Tenant, Run string // name the first of the agent's runs
}

// FormerAgents lists the agents that have unfinished runs, and for which former returns true. hosted says whether the
// node's last process has hosted or routed the agent. Each such agent costs a scan of all runs.
func FormerAgents(
	ctx context.Context, store *sqlite.Store, former func(name string, hosted bool) bool,
) (list []FormerAgent, err error) {
	type known struct {
		FormerAgent
		hosted bool
	}
	agents, err := sqlite.All(ctx, store, "list agents",
		"SELECT name, name NOT IN "+FormerAgentsSQL+" FROM agent ORDER BY name", nil,
		func(a *known) []any { return []any{&a.Name, &a.hosted} })
	if err != nil {
		return nil, err
	}

	for _, a := range agents {
		if !former(a.Name, a.hosted) {
			continue
		}

		// SQLite takes the tenant and the name from the row with the minimum.
		err := store.Get(ctx, `SELECT count(*), COALESCE(tenant, ''), COALESCE(name, ''), COALESCE(min(id), 0)
			FROM run
			WHERE agent = ? AND status NOT IN ('done', 'failed')`,
			[]any{a.Name}, &a.Runs, &a.Tenant, &a.Run, new(int64))
		if err != nil {
			return nil, fmt.Errorf("count the runs of agent %s: %w", a.Name, err)
		}
		if a.Runs > 0 {
			list = append(list, a.FormerAgent)
		}
	}
	return list, nil
}

// KeepName says how a renamed agent keeps its runs.
func KeepName(agent string) string {
	return fmt.Sprintf("to keep the runs of a renamed agent, give it its old name (in Python, name=%q)", agent)
}

// Remedy says how to keep or replace the run. The script app_renamed performs its commands.
func (a FormerAgent) Remedy() string {
	run := a.Run
	if a.Tenant != record.DefaultTenant {
		run += " --tenant " + a.Tenant
	}

	text := fmt.Sprintf("%s and restart the node; "+
		"to start afresh, discarding the run's state, timers, pending inputs and undo list, run "+
		"postrider runs cancel %s --force && postrider runs rm %[2]s; "+
		"after either, deliver any dead letters with postrider inbox requeue --run %[2]s",
		KeepName(a.Name), run)
	if a.Runs > 1 {
		text += "; list the other runs with postrider runs ls --tenant '' --agent " + a.Name
	}
	return text
}
