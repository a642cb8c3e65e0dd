package adminapi

import (
	"context"
	"slices"

	"postrider/executor/admin"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// applyToSelection serves requeue and drop, for the inbox and for the outbox.
func (a *API) applyToSelection(action string, apply func(context.Context, *sqlite.Store, admin.Selection, string) ([]admin.Handled, error)) func(*request) operation {
	return func(q *request) operation {
		which, reason := q.selection(), q.body.text("reason")
		return func(ctx context.Context) ([]byte, error) {
			all, err := apply(ctx, a.store, which, reason)
			switch {
			case err != nil:
			case len(all) == 0:
				err = ops.CheckRun(ctx, a.store, which.Tenant, which.Run)
			default:
				err = ops.AllRefused(action, all)
			}
			items := make([][]byte, len(all))
			for i := range all {
				items[i] = ops.Handled(action, &all[i])
			}
			return listJSON(items, nil), err
		}
	}
}

// selection reads the fields numbers, run and all, of which exactly one must be given.
func (q *request) selection() admin.Selection {
	body := q.body
	which := admin.Selection{Tenant: q.tenant(), Rows: decode[[]int64](body, "numbers", "an array of integers"),
		Run: record.ResolveRun(body.text("run")), All: body.flag("all")}
	given := slices.DeleteFunc([]string{"numbers", "run", "all"}, func(name string) bool { return !body.has(name) })
	switch {
	case len(given) != 1:
		q.refuse("body", "must have exactly one of numbers, run and all")
	case body.has("all") && !which.All:
		q.refuse("all", "must be true")
	case body.has("run") && which.Run == "":
		q.refuse("run", "must not be empty")
	case body.has("numbers") && (len(which.Rows) == 0 || len(which.Rows) > maxLimit || slices.Min(which.Rows) < 1):
		q.refuse("numbers", "must have 1 to %d positive integers", maxLimit) // steps wait for the one transaction that handles them
	}
	return which
}
