package fold

import (
	"context"
	"slices"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// headsFilters returns the filters for heads, the named one first. With all partitions, they bring a fold to exactly 50
// subscriptions.
func headsFilters(o SubscriberOptions) []string {
	filters := []string{o.Topics.NamedHeadsFilter(o.Tenant)}
	if !o.Topics.NoLegacy {
		filters = append(filters, o.Topics.HeadsFilters(o.Tenant, o.Partitions)...)
	}
	return filters
}

// readsTopics returns the value of control.Sync.Topics for this fold.
func (s *Subscriber) readsTopics() string {
	if s.o.Topics.NoLegacy {
		return record.ReadsNamed
	}
	return record.ReadsBoth
}

// findStaleFilters adds to staleFilters what the session may have from the stored tenant and partitions, but no longer
// needs. It must be called before the monitor stores the new ones.
func (s *Subscriber) findStaleFilters(ctx context.Context) error {
	stored, err := s.fold.storedScope(ctx)
	if err != nil || stored == newScope(s.o.Tenant, s.o.Partitions) {
		return err
	}

	topics, parts := s.o.Topics, stored.partitions()
	old := slices.Concat(
		topics.EventsFilters(stored.tenant, parts),
		topics.ResendFilters(stored.tenant, s.fold.name, parts),
		topics.HeadsFilters(stored.tenant, parts),
		[]string{topics.NamedHeadsFilter(stored.tenant)},
	)
	s.staleFilters = slices.DeleteFunc(old, func(f string) bool {
		return slices.Contains(s.sub.Filters, f) || slices.Contains(s.sub.QoS0Filters, f)
	})
	return nil
}

// unsubscribeStale removes the filters that an earlier configuration may have left in the session. A failure is
// harmless: messageFilter drops legacy heads, and the events of other partitions only take up space.
func (s *Subscriber) unsubscribeStale(ctx context.Context, conn *mqtt.Subscriber) {
	if !conn.SessionPresent() {
		s.staleFilters = nil
		return
	}

	if s.o.Topics.NoLegacy {
		_ = conn.Unsubscribe(ctx, s.o.Topics.HeadsFilters(s.o.Tenant, s.o.Partitions)...)
	}
	if len(s.staleFilters) > 0 && conn.Unsubscribe(ctx, s.staleFilters...) == nil {
		s.log.Info("removed subscriptions that are no longer configured", "filters", len(s.staleFilters))
		s.staleFilters = nil
	}
}

// messageFilter drops the messages of one connection that are neither for this fold nor malformed.
type messageFilter struct {
	s        *Subscriber
	throttle retry.Throttle
	// named holds the nodes that have sent heads on a named topic, and their presence.connects at that time. Until such
	// a node reconnects, it answers this fold there. Legacy heads in its name are therefore meant for a 0.1.0 fold, or
	// forged.
	named map[string]int
}

// drops reports whether to acknowledge a message without storing it.
func (f *messageFilter) drops(a *Arrived) bool {
	if a.Err == nil && (a.control == nil || a.control.heads == nil) {
		return false
	}

	topic, err := f.s.o.Topics.Parse(a.Topic)
	switch {
	case record.IsAccessProbe(a.Payload):
		return true
	case err != nil:
		return false
	case topic.Kind == record.ReceiptsTopic: // the filter for named heads matches the receipts of a node named "heads"
		return true
	case topic.Kind != record.HeadsTopic:
		return false
	case topic.Legacy() && f.s.o.Topics.NoLegacy:
		if f.throttle.Allow("legacy") {
			f.s.log.Warn("ignoring heads", "topic", a.Topic, "err", record.ErrLegacyTopic)
		}
		return true
	case !topic.Legacy() && !slices.Contains(f.s.o.Partitions, topic.Part):
		return true
	case a.Err != nil:
		return false
	}

	node := a.control.heads.Node
	state, _ := f.s.presence.get(node)
	if topic.Legacy() {
		connects, named := f.named[node]
		return named && connects == state.connects && state.DB != ""
	}

	if f.named == nil {
		f.named = map[string]int{}
	}
	f.named[node] = state.connects
	return false
}
