package fold

import (
	"slices"

	"postrider/internal/mqtt"
	"postrider/internal/record/control"
)

// requestLegacyHeads asks the 0.1.0 nodes for their heads in a tenant. m identifies the fold.
func (s *Subscriber) requestLegacyHeads(conn *mqtt.Subscriber, tenant string, m control.Sync) error {
	m.Nodes = &control.NameSpan{} // empty, so that nodes from 0.2.0 on ignore the request
	for _, part := range s.o.Partitions {
		if err := conn.PublishQoS0(s.o.Topics.Sync(tenant, part), m.Append(nil)); err != nil {
			return err
		}
	}
	return nil
}

func (p *presenceTable) hasTenant(tenant string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, n := range p.nodes {
		if slices.Contains(n.Tenants, tenant) {
			return true
		}
	}
	return false
}

// headsAlternatives returns the named and the legacy heads filters, of which a broker's ACL need allow only one set.
func headsAlternatives(o SubscriberOptions) (either [2][]string) {
	if filters := headsFilters(o); len(filters) > 1 {
		either = [2][]string{filters[:1], filters[1:]}
	}
	return either
}
