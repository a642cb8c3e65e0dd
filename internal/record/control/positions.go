package control

import "postrider/internal/record"

// MaxPositionTenants limits each map in Positions.
const MaxPositionTenants = 1000

// Positions is what a fold consumes and has confirmed, as a node collects it from the fold's requests and stores it.
type Positions struct {
	// Scope has bit n set for partition n, by tenant. The key "" stands for all tenants.
	Scope map[string]uint16 `json:"scope"`
	// Seqs holds the confirmed ship sequence number, by tenant and partition.
	Seqs map[string][record.Partitions]int64 `json:"seqs"`
}

// Consumes reports whether a partition is in the fold's scope.
func (p *Positions) Consumes(tenant string, part int) bool {
	return (p.Scope[""]|p.Scope[tenant])&(1<<part) != 0
}

// Awaits reports whether the fold has yet to confirm a shipment. It is false for a tenant beyond the limit, whose
// confirmations are not recorded.
func (p *Positions) Awaits(tenant string, part int, seq int64) bool {
	seqs, known := p.Seqs[tenant]
	return p.Consumes(tenant, part) && seq > seqs[part] && (known || len(p.Seqs) < MaxPositionTenants)
}
