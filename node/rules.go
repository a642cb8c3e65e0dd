package node

import (
	"context"
	"maps"
	"slices"

	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

// warnOfRuleMistakes logs the subscriptions and schedules that are valid, but will not work as they were meant to.
func (o *Options) warnOfRuleMistakes() {
	for _, filter := range o.ingress("node").UnusedIgnores() {
		o.Logger.Warn("an ignored filter matches no topic of any subscription, so it has no effect", "filter", filter)
	}

	for _, filter := range slices.Sorted(maps.Keys(o.Messaging.Retained)) {
		overlaps := func(s Subscription) bool { return record.FiltersOverlap(s.Filter, filter) }
		if !slices.ContainsFunc(o.Messaging.Subscriptions, overlaps) {
			o.Logger.Warn("a --retained filter matches no topic of any subscription, so it has no effect", "filter", filter)
		}
	}

	for _, shared := range ingress.SharedRuns(o.runSources()) {
		o.Logger.Warn("two agents are given the same run names; a run belongs to one agent, "+
			"so the inputs for the other become dead letters",
			"first", shared.First.String(), "second", shared.Second.String(), "hint", shared.Remedy())
	}
}

func (o *Options) runSources() (sources []ingress.RunSource) {
	for _, s := range o.Schedules {
		sources = append(sources, ingress.RunSource{Rule: ingress.Rule{Agent: s.Agent, Run: s.Run}, Schedule: s.Spec})
	}
	for _, c := range o.apps.Connects {
		if c.Run != "*" {
			sources = append(sources, ingress.RunSource{Rule: ingress.Rule{Agent: c.Agent, Run: c.Run}, Schedule: "connect"})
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
	return sources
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
