package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"postrider/internal/ops"
	"postrider/internal/record"
)

// Skip says which inputs from Messaging.Subscriptions are deleted instead of consumed, by MQTT topic filter. It applies
// to all inputs that are pending on this node, including those from before it was set. The zero value skips nothing.
type Skip struct {
	// MaxAge skips an input that arrived at the node longer ago. If several filters match, the shortest age applies.
	MaxAge map[string]time.Duration
	// Latest keeps only the newest pending input of each topic and run. It takes the position of the oldest.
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

// warnOfIneffectiveSkips logs the filters of Skip that will not do what their user expects.
func (o *Options) warnOfIneffectiveSkips() {
	if o.Broker.URL == "" {
		return // a separate relay has the subscriptions
	}

	for _, filter := range slices.Sorted(maps.Keys(o.Skip.MaxAge)) {
		o.warnOfIneffectiveSkip("--max-age", filter)
	}
	for _, filter := range o.Skip.Latest {
		o.warnOfIneffectiveSkip("--latest", filter)
	}
}

func (o *Options) warnOfIneffectiveSkip(flag, filter string) {
	log := o.Logger.With("flag", flag, "filter", filter)

	matched := false
	for _, s := range o.Messaging.Subscriptions {
		if !record.FiltersOverlap(filter, s.Filter) {
			continue
		}
		matched = true

		switch {
		case o.Agents[s.Agent] == nil:
			log.Warn("a filter matches inputs for another node, which are not skipped once they are handed over",
				"agent", s.Agent)
		case s.Run == "" && flag == "--latest":
			log.Warn("a filter matches a --subscribe rule without a run, so no input replaces another", "agent", s.Agent)
		}
	}

	if !matched {
		log.Warn("a filter matches no --subscribe rule, so it skips no new input")
	}
}

// checkLag is the readiness check that names the agents whose inputs wait for too long.
func (n *Node) checkLag(ctx context.Context) (degraded string, err error) {
	behind, err := ops.Behind(ctx, n.db.store)
	if err != nil { // a damaged run must not make the whole node fail; the check "store" covers an unreadable database
		return err.Error(), nil //nolint:nilerr // reported as degraded
	}
	return ops.DescribeLag(behind), nil
}
