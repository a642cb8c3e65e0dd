package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"

	"postrider/internal/sqlite"
)

// candidate is a branch with a backlog.
type candidate struct {
	id, gen, epoch, shipped, shippedBytes, exportable, backlog int64

	queue             *queue
	tenant, run, ulid string
	// onProbation means that the first pending record is on probation, so Drain skips the branch.
	onProbation                             bool
	parent, parentShipped, parentExportable sql.NullInt64
}

const candidateColumns = `b.id, b.gen, b.epoch, b.shipped, b.shipped_bytes, b.exportable,
	b.backlog_id, b.hold_us IS NOT NULL, b.tenant, r.name, b.ulid, b.parent, p.shipped, p.exportable`

func (c *candidate) fields() []any {
	return []any{
		&c.id, &c.gen, &c.epoch, &c.shipped, &c.shippedBytes, &c.exportable,
		&c.backlog, &c.onProbation, &c.tenant, &c.run, &c.ulid, &c.parent, &c.parentShipped, &c.parentExportable,
	}
}

var backloggedQuery = perQueue(func(q *queue) string {
	return `WITH RECURSIVE t (tenant) AS (
			SELECT min(tenant)
			FROM ` + q.table + `
			WHERE shipped < exportable
			UNION ALL
			SELECT (SELECT min(tenant) FROM ` + q.table + ` WHERE shipped < exportable AND tenant > t.tenant)
			FROM t
			WHERE t.tenant IS NOT NULL
		)
		SELECT tenant
		FROM t
		WHERE tenant IS NOT NULL
		LIMIT 100000`
})

// backloggedTenants lists the tenants with pending records, using one index lookup per tenant.
func (o *Outbox) backloggedTenants(ctx context.Context, c *Cursor) ([]string, error) {
	if list, ok := c.shortlisted(); ok {
		return tenantsOf(list), nil
	}

	return sqlite.Column[string](sqlite.Brief(ctx, o.store), o.store, "list backlogged tenants", backloggedQuery[o.queue])
}

var newestQuery = perQueue(func(q *queue) string {
	return "SELECT COALESCE(max(backlog_id), 0) FROM " + q.table + " WHERE tenant = ? AND shipped < exportable"
})

func (o *Outbox) newestBacklog(ctx context.Context, tenant string) (id int64, err error) {
	if err := o.store.Get(sqlite.Brief(ctx, o.store), newestQuery[o.queue], []any{tenant}, &id); err != nil {
		return 0, fmt.Errorf("find newest backlog of %s: %w", tenant, err)
	}
	return id, nil
}

var (
	candidatesQuery = backlogsQuery("AND b.backlog_id > ? AND b.backlog_id <= ? ORDER BY b.backlog_id LIMIT ?")
	latestQuery     = backlogsQuery("ORDER BY b.backlog_id DESC LIMIT ?")
)

func backlogsQuery(rest string) map[*queue]string {
	return perQueue(func(q *queue) string {
		return "SELECT " + q.columns + q.from + "WHERE b.tenant = ? AND b.shipped < b.exportable " + rest
	})
}

func (o *Outbox) candidates(
	ctx context.Context, c *Cursor, tenant string, after, upTo int64, limit int,
) ([]candidate, error) {
	if list, ok := c.shortlisted(); ok {
		return selectCandidates(list, tenant, after, upTo, limit), nil
	}
	return o.queryCandidates(ctx, candidatesQuery[o.queue], tenant, after, upTo, limit)
}

func (o *Outbox) latestCandidates(ctx context.Context, c *Cursor, tenant string, limit int) ([]candidate, error) {
	if list, ok := c.shortlisted(); ok {
		list = selectCandidates(list, tenant, math.MinInt64, math.MaxInt64, len(list))
		slices.Reverse(list)
		return list[:min(len(list), limit)], nil
	}
	return o.queryCandidates(ctx, latestQuery[o.queue], tenant, limit)
}

func (o *Outbox) queryCandidates(ctx context.Context, query, tenant string, args ...any) ([]candidate, error) {
	list, err := o.scanCandidates(ctx, query, append([]any{tenant}, args...)...)
	if err != nil {
		return nil, fmt.Errorf("list backlogged branches of %s: %w", tenant, err)
	}
	return list, nil
}

func (o *Outbox) scanCandidates(ctx context.Context, query string, args ...any) ([]candidate, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	return sqlite.All(sqlite.Brief(ctx, o.store), o.store, "", query, args, func(c *candidate) []any {
		c.queue = o.queue
		return c.fields()
	})
}
