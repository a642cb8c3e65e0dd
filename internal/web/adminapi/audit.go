package adminapi

import (
	"cmp"
	"context"

	"postrider/executor/query"
	"postrider/internal/ops"
)

func (a *API) listAudit(q *request) operation {
	p := q.page()
	before := cmp.Or(p.after.Number, q.number("before", 0, 1, maxNumber))
	return func(ctx context.Context) ([]byte, error) {
		entries, err := query.Audit(ctx, a.store, before, p.limit+1)
		return fill(p, entries, false, func(e *query.AuditEntry) ([]byte, position) {
			return ops.AuditEntry(e), position{Number: e.ID}
		}), err
	}
}
