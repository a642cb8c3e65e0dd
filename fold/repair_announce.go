package fold

import (
	"context"
	"slices"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

// askForBirths asks all nodes to announce themselves, because some brokers send retained messages only to exact filters
// or keep none. It asks soon after connecting and once more after AskEvery, for nodes that were reconnecting at the
// same time. Nodes that connect later announce themselves anyway.
func (s *Subscriber) askForBirths(ctx context.Context, conn *mqtt.Subscriber) {
	for _, delay := range []time.Duration{s.o.AskEvery / 60, s.o.AskEvery} {
		if !retry.Sleep(ctx, delay) {
			return
		}
		if err := s.requestBirths(ctx, conn); err != nil && ctx.Err() == nil && conn.Err() == nil {
			s.log.Warn("cannot ask the nodes to announce themselves", "err", err)
		}
	}
}

// requestBirths sends one request, which every node receives whatever its tenants. 0.1.0 nodes ignore it. If no
// state or run has named the default tenant, the fold therefore also asks them for its heads.
func (s *Subscriber) requestBirths(ctx context.Context, conn *mqtt.Subscriber) error {
	tenant, part := s.o.Tenant, s.o.Partitions[0]
	if tenant == "" {
		tenant = record.DefaultTenant
	}

	m := control.Sync{Fold: s.fold.name, Topics: s.readsTopics()}
	if err := conn.PublishQoS0(s.o.Topics.Sync(tenant, part), m.AnnounceOnly(tenant, part).Append(nil)); err != nil {
		return err
	}

	var known bool
	err := s.fold.store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM run WHERE tenant = ?)", []any{tenant}, &known)
	if err != nil {
		return err
	}
	if known || s.o.Tenant != "" || s.presence.hasTenant(tenant) {
		return nil
	}

	return s.requestLegacyHeads(conn, tenant, m)
}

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
