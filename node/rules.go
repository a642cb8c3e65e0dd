package node

import (
	"context"
	"maps"
	"slices"

	"postrider/executor/query"
	"postrider/internal/glob"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
	"postrider/internal/trait"
)

// warnFunc reports a mistake in the options, like slog.Logger.Warn.
type warnFunc func(message string, args ...any)

// warnOfRuleMistakes logs the subscriptions and schedules that are valid, but will not work as they were meant to.
func (o *Options) warnOfRuleMistakes() {
	o.warnOfIdleFilters(o.Logger.Warn)

	for _, shared := range ingress.SharedRuns(o.runSources()) {
		o.Logger.Warn("two agents are given the same run names; a run belongs to one agent, "+
			"so the inputs for the other become dead letters",
			"first", shared.First.String(), "second", shared.Second.String(), "hint", shared.Remedy())
	}
}

// warnOfIdleFilters reports the subscriptions, and the filters of --ignore and --retained, that can have no effect.
func (o *Options) warnOfIdleFilters(warn warnFunc) {
	in := o.ingress("node")
	for _, filter := range in.UnusedIgnores() {
		warn("an ignored filter matches no topic of any subscription, so it has no effect", "filter", filter)
	}

	for _, r := range in.Rules {
		if ingress.CoversFilter(in.Ignore, r.Filter) {
			warn("--ignore excludes every topic of a subscription", "filter", r.Filter, "agent", r.Agent)
		}
	}

	for _, filter := range slices.Sorted(maps.Keys(o.Messaging.Retained)) {
		overlaps := func(r ingress.Rule) bool { return record.FiltersOverlap(r.Filter, filter) }
		switch {
		case !slices.ContainsFunc(in.Rules, overlaps):
			warn("a --retained filter matches no topic of any subscription, so it has no effect", "filter", filter)
		case !slices.ContainsFunc(in.Rules, func(r ingress.Rule) bool { return overlaps(r) && !in.DeclaresRetained(r) }):
			warn("a --retained filter matches only handlers that declare retained themselves, so it has no effect",
				"filter", filter)
		}
	}
}

// warnOfIdleCode reports the routes and the result handlers that no input can reach.
func (o *Options) warnOfIdleCode(warn warnFunc, tools []string) {
	for _, name := range slices.Sorted(maps.Keys(o.Agents)) {
		if _, routed := o.Routes[name]; routed {
			warn("an agent is hosted here, so its route has no effect", "agent", name)
		}

		for _, tool := range glob.Unused(trait.Of(o.Agents[name]).Results, tools) {
			if tool != "*" {
				warn("an agent handles the results of a tool that the node does not have", "agent", name, "tool", tool)
			}
		}
	}
}

// warnOfFormerAgents logs the agents that were renamed or removed while they had runs.
func (n *Node) warnOfFormerAgents(ctx context.Context) {
	former, err := setup.FormerAgents(ctx, n.db.store, func(_ string, hosted bool) bool { return !hosted })
	if err != nil && ctx.Err() == nil {
		n.o.Logger.Warn("cannot look for the runs of agents that are no longer hosted", "err", err)
	}

	for _, a := range former {
		n.o.Logger.Warn("an agent with unfinished runs is no longer hosted; "+
			"another agent's inputs for these runs become dead letters", "agent", a.Name, "runs", a.Runs, "hint", a.Remedy())
	}
}

func (o *Options) runSources() (sources []ingress.RunSource) {
	for _, s := range o.Schedules {
		sources = append(sources, ingress.RunSource{Agent: s.Agent, Run: s.Run, Schedule: s.Spec})
	}
	for _, c := range o.apps.Connects {
		if c.Run != "*" {
			sources = append(sources, ingress.RunSource{Agent: c.Agent, Run: c.Run, Schedule: "connect"})
		}
	}
	for _, r := range o.ingress("node").Rules {
		sources = append(sources, ingress.RunSource{Rule: r})
	}
	for i, s := range sources {
		if o.Agents[s.Agent] == nil {
			sources[i].Node = o.Routes[s.Agent].Node
		}
	}
	return slices.DeleteFunc(sources, func(s ingress.RunSource) bool { return ingress.IsMode(s.Run) })
}

// storedRoutes returns the routes that the node's last process registered for the agents that it does not host.
func storedRoutes(ctx context.Context, store *Store) (map[string]Route, error) {
	agents, err := query.HostedAgents(ctx, store)

	routes := map[string]Route{}
	for _, a := range agents {
		if !a.Hosted && a.Route != "" {
			routes[a.Name] = Route{Node: a.Route}
		}
	}
	return routes, err
}
