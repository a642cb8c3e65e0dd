package cli

import (
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/record/ingress"
)

// runSourceFlags defines the flags of serve from which doctor learns how runs are named.
func runSourceFlags(f *pflag.FlagSet, n *serveFlags) {
	f.StringArray("subscribe", nil, "subscription to check, as `FILTER=AGENT[/RUN]`; may be repeated")
	f.StringArrayVar(&n.schedules, "schedule", nil, "schedule to check, as `SPEC=AGENT/RUN`; may be repeated")
	f.StringArrayVar(&n.routes, "route", nil, "route of an agent that is not hosted here, as `AGENT=NODE`; may be repeated")
	setFlagGroup(f, groupMessaging, "subscribe", "schedule", "route")
}

// runSources parses the flags of runSourceFlags.
func (n *serveFlags) runSources(f *pflag.FlagSet) (sources []ingress.RunSource, err error) {
	for _, s := range n.schedules {
		if err := n.parseSchedule(s); err != nil {
			return nil, err
		}
	}
	if err := parseSubscriptions(f, &n.Messaging); err != nil {
		return nil, err
	}
	for _, r := range n.routes {
		if err := n.parseRoute(r); err != nil {
			return nil, cmdkit.Usagef("--route %s: %w", r, err)
		}
	}

	add := func(r ingress.Rule, schedule string) {
		s := ingress.RunSource{Rule: r, Schedule: schedule}
		if !n.hosts(r.Agent) {
			s.Node = n.Routes[r.Agent].Node
		}
		sources = append(sources, s)
	}
	for _, s := range n.Schedules {
		add(ingress.Rule{Agent: s.Agent, Run: s.Run}, s.Spec)
	}
	for _, s := range n.Messaging.Subscriptions {
		add(ingress.Rule(s), "")
	}
	return sources, nil
}
