package relay

import "postrider/internal/record"

// Ask gives the relay a fold's question, as its receiver would.
func (r *Relay) Ask(tenant string, part int, m record.Sync) {
	r.handleSync(record.Topic{Tenant: tenant, Part: part}, m.Append(nil))
}
