package outbox

import (
	"context"
	"database/sql"
	"sync"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// A fold can forget a run only once it knows that the node will never mention the run again. Naming each expired run
// would take storage and traffic for each. Instead, heads name the branches that are older than the newest expired one
// and still exist, a few in each reply. Every listing starts at the first branch, so a later one makes up for a lost
// message.

const (
	minGoneExceptions = 4
	goneScanRows      = 1024 // branches read for one message, in all partitions
)

type tenantPartition struct {
	tenant string
	part   int
}

// goneListings holds the last part of each partition's listing.
type goneListings struct {
	mu   sync.Mutex
	last map[tenantPartition]goneListing
}

// goneListing has reached branch ID at, and is finished when that is end.
type goneListing struct{ at, end string }

// next returns the next part of a partition's listing for h, or nil if the listing is finished and no newer run has
// expired. A part names about as many branches as h does, so the listing keeps pace with new runs and adds little to
// the message.
func (g *goneListings) next(
	ctx context.Context, tx *sqlite.Snapshot, p tenantPartition, h *control.Heads,
) (*control.Gone, error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	l := g.last[p]
	if l.at == l.end {
		if l.end == h.Expired {
			return nil, nil
		}
		l = goneListing{end: h.Expired}
	}

	gone := &control.Gone{After: l.at, Upto: l.end}
	limit := min(max(len(h.Runs), minGoneExceptions), control.MaxGoneExceptions)
	scanned := 0

	// Heads can still list a removed branch. A fold that had forgotten it would then report its events as lost.
	err := sqlite.EachRow(ctx, tx, "list remaining branches", `SELECT b.ulid, r.tenant, r.name
		FROM branch b
		CROSS JOIN run r ON r.id = b.run
		WHERE b.ulid > ?1 AND b.ulid <= ?2
		UNION ALL
		SELECT ulid, tenant, run_name
		FROM removed_branch
		WHERE tenant = ?3 AND ulid > ?1 AND ulid <= ?2
		ORDER BY 1`,
		[]any{l.at, l.end, p.tenant}, func(rows *sql.Rows) error {
			var id, tenant, run string
			if err := rows.Scan(&id, &tenant, &run); err != nil {
				return err
			}
			if tenant == p.tenant && record.Partition(tenant, run) == p.part {
				gone.Except = append(gone.Except, id)
			}
			scanned++
			if len(gone.Except) == limit || scanned == goneScanRows {
				gone.Upto = id
				return sqlite.SkipRest
			}
			return nil
		})
	if err != nil {
		return nil, err
	}

	if g.last == nil {
		g.last = map[tenantPartition]goneListing{}
	}
	g.last[p] = goneListing{gone.Upto, l.end}
	return gone, nil
}
