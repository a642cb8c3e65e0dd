package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
)

// Skip says which inputs from Messaging.Subscriptions are deleted instead of consumed, by MQTT topic filter. It applies
// to all inputs that are pending on this node, including those from before it was set. The zero value skips nothing.
type Skip struct {
	// MaxAge skips an input that arrived at the node longer ago. If several filters match, the shortest age applies.
	// A message that may have waited that long at the broker becomes a dead letter.
	MaxAge map[string]time.Duration
	// Latest keeps only the newest pending input of each topic and run. The inputs keep their order.
	Latest []string
}

func (s *Skip) validate() error {
	for _, filter := range slices.Sorted(maps.Keys(s.MaxAge)) {
		if err := record.CheckFilter(filter); err != nil {
			return optionError("Skip.MaxAge", fmt.Errorf("filter %w", err))
		}
		if age := s.MaxAge[filter]; age < time.Millisecond {
			return optionError("Skip.MaxAge", fmt.Errorf("%s: %s is below the minimum of 1ms", filter, age))
		}
	}

	for _, filter := range s.Latest {
		if err := record.CheckFilter(filter); err != nil {
			return optionError("Skip.Latest", fmt.Errorf("filter %w", err))
		}
	}
	return nil
}

// skips returns the options of Skip, and those that the apps declare.
func (o *Options) skips() []setup.Skip {
	return append(setup.Skips(o.Skip.MaxAge, o.Skip.Latest), o.appSkips()...)
}

// appSkips returns the declared options. An agent's first matching handler gets a message, so only its options apply.
func (o *Options) appSkips() (list []setup.Skip) {
	for _, s := range o.apps.Skips {
		skip := setup.Skip{Flag: setup.Latest, Filter: s.Filter, Agent: s.Agent}
		for _, r := range o.apps.Rules {
			if r.Run == ingress.ModeListen {
				continue
			}
			if r.Agent == s.Agent && r.Filter == s.Filter {
				break
			}
			if r.Agent == s.Agent && record.FiltersOverlap(r.Filter, s.Filter) {
				skip.Except = append(skip.Except, r.Filter)
			}
		}

		if s.Latest {
			list = append(list, skip)
		}
		if s.MaxAge != 0 {
			skip.Flag, skip.MaxAge = setup.MaxAge, s.MaxAge
			list = append(list, skip)
		}
	}
	return list
}

// warnOfIneffectiveSkips reports the filters of Skip that will not do what their user expects.
func (o *Options) warnOfIneffectiveSkips(warn warnFunc) {
	if o.Broker.URL == "" {
		return // a separate relay has the subscriptions
	}

	for _, skip := range o.skips() {
		o.warnOfIneffectiveSkip(skip, func(message string, args ...any) {
			warn(message, append([]any{"flag", skip.Flag, "filter", skip.Filter}, args...)...)
		})
	}
}

func (o *Options) warnOfIneffectiveSkip(skip setup.Skip, warn warnFunc) {
	stronger := slices.Concat(skip.Except, o.Messaging.Ignore)
	for filter, age := range o.Skip.MaxAge {
		if age < skip.MaxAge {
			stronger = append(stronger, filter)
		}
	}
	if ingress.CoversFilter(stronger, skip.Filter) {
		warn("an earlier handler, --ignore or a shorter --max-age takes precedence on every topic of a filter, " +
			"so it skips no new input")
		return
	}

	matched := false
	for _, s := range o.Messaging.Subscriptions {
		if s.Run == ingress.ModeListen || !skip.AppliesTo(s.Agent) || !record.FiltersOverlap(skip.Filter, s.Filter) {
			continue
		}
		matched = true

		switch {
		case o.Agents[s.Agent] == nil:
			warn("a filter matches inputs for another node, which are not skipped once they are handed over",
				"agent", s.Agent)
		case (s.Run == "" || ingress.IsMode(s.Run)) && skip.Flag == setup.Latest:
			warn("a filter matches a --subscribe rule without a run, so no input replaces another", "agent", s.Agent)
		}
	}

	if !matched {
		warn("a filter matches no --subscribe rule, so it skips no new input")
	}
}

// checkLag is the readiness check that names the agents whose inputs wait for too long.
func (n *Node) checkLag(ctx context.Context) (degraded string, err error) {
	behind, err := ops.Behind(ctx, n.db.store)
	if err != nil { // a damaged run must not make the whole node fail; the check "store" covers an unreadable database
		return err.Error(), nil //nolint:nilerr // reported as degraded
	}

	problems := []string{ops.DescribeLag(behind), n.executor.Stalls()}
	return strings.Join(slices.DeleteFunc(problems, func(p string) bool { return p == "" }), "; "), nil
}
