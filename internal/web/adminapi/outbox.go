package adminapi

import (
	"context"
	"slices"

	"postrider/internal/ops"
	"postrider/outbox"
)

func (a *API) listRecords(q *request) operation {
	return a.records(q, outbox.Filter{
		States: q.states("state", ops.RecordStates),
		Kind:   q.oneOf("kind", ops.RecordKinds...),
		Type:   q.text("type"),
	})
}

func (a *API) listDeadRecords(q *request) operation {
	return a.records(q, outbox.Filter{States: []string{"dead"}})
}

func (a *API) records(q *request, f outbox.Filter) operation {
	p := q.page()
	f.Tenant, f.Run, f.After, f.Limit = q.tenant(), q.run(), p.after.Number, p.limit
	return func(ctx context.Context) ([]byte, error) {
		records, more, err := ops.ReadRecords(ctx, a.store, f)
		return fill(p, records, more, func(r *outbox.Listed) ([]byte, position) { return ops.Record(r), position{Number: r.ID} }), err
	}
}

// listCauses pages by offset, because causes are sorted by a count that changes and have no key.
func (a *API) listCauses(q *request) operation {
	p, tenant, run := q.page(), q.tenant(), q.run()
	return func(ctx context.Context) ([]byte, error) {
		causes, err := outbox.New(a.store, "").Causes(ctx, tenant, run)
		causes = causes[min(p.after.Number, int64(len(causes))):]
		return fill(p, causes, false, func(c *outbox.Cause) ([]byte, position) {
			return ops.DeadCause(c), position{Number: p.after.Number + 1}
		}), err
	}
}

func (a *API) showStats(q *request) operation {
	tenant := q.tenant()
	return func(ctx context.Context) ([]byte, error) {
		stats, err := ops.ReadStats(ctx, a.store, tenant)
		return ops.Stats(&stats), err
	}
}

func (a *API) listKnownFolds(q *request) operation {
	p := q.page()
	return func(ctx context.Context) ([]byte, error) {
		folds, err := outbox.New(a.store, "").Folds(ctx)
		folds = slices.DeleteFunc(folds, func(f outbox.FoldStatus) bool { return f.Name <= p.after.Name })
		return fill(p, folds, false, func(f *outbox.FoldStatus) ([]byte, position) {
			return ops.KnownFold(f), position{Name: f.Name}
		}), err
	}
}
