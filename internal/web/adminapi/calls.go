package adminapi

import (
	"context"

	"postrider/executor/query"
	"postrider/internal/ops"
)

// callsPerQuery is the number of calls that one query reads. It is small because their arguments may be large.
const callsPerQuery = 25

func (a *API) listCalls(q *request) operation {
	p := q.page()
	f := query.CallFilter{
		Tenant:   q.tenant(),
		Run:      q.run(),
		Tool:     q.text("tool"),
		Statuses: q.states("status", ops.CallStatuses),
		Limit:    callsPerQuery,
	}
	return func(ctx context.Context) (_ []byte, err error) {
		for more := true; more; {
			f.After = p.after.Number
			if more, err = a.addCalls(ctx, p, f); err != nil {
				return nil, err
			}
		}
		if len(p.items) == 0 {
			err = ops.CheckRun(ctx, a.store, f.Tenant, f.Run)
		}
		return p.json(), err
	}
}

// addCalls adds the calls of one query to a page, and reports whether another query is needed. It reads one result at a time, so
// that it reads none that does not fit on the page.
func (a *API) addCalls(ctx context.Context, p *page, f query.CallFilter) (more bool, err error) {
	calls, err := query.Calls(ctx, a.store, f)
	for i := range calls {
		if p.more = p.full(); p.more || err != nil {
			return false, err
		}
		err = ops.ReadResults(ctx, a.store, calls[i:i+1])
		p.add(ops.Call(&calls[i]), position{Number: calls[i].Row})
	}
	return len(calls) == f.Limit, err
}

func (a *API) showCall(q *request) operation {
	id := q.wildcards["id"]
	return func(ctx context.Context) ([]byte, error) {
		call, err := query.ReadCall(ctx, a.store, id)
		return ops.Call(&call), err
	}
}
