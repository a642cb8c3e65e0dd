package adminapi

import (
	"context"
	"strings"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// callsPerQuery is the number of calls that one query reads. It is small because their arguments may be large.
const callsPerQuery = 25

func (a *API) listCalls(q *request) operation {
	p := q.page()
	f := query.CallFilter{Tenant: q.tenant(), Run: q.run(), Tool: q.text("tool"), Statuses: q.states("status", ops.CallStatuses), Limit: callsPerQuery}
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

// decide serves a decision whose only argument is a reason.
func (a *API) decide(decide func(ctx context.Context, store *sqlite.Store, id, reason string) (admin.Decided, error)) func(*request) operation {
	return func(q *request) operation {
		id, reason := q.wildcards["id"], q.body.text("reason")
		return func(ctx context.Context) ([]byte, error) { return marshal(decide(ctx, a.store, id, reason)) }
	}
}

func (a *API) rejectCall(q *request) operation {
	id, reason := q.wildcards["id"], q.body.text("reason")
	if strings.TrimSpace(reason) == "" {
		q.refuse("reason", "is required, because the agent receives it")
	}
	return func(ctx context.Context) ([]byte, error) { return marshal(admin.RejectCall(ctx, a.store, id, reason)) }
}

func (a *API) resolveCall(q *request) operation {
	id, result, text, reason := q.wildcards["id"], q.body.raw("result"), q.body.text("error"), q.body.text("reason")
	if q.body.has("result") == q.body.has("error") {
		q.refuse("body", "must have exactly one of result and error")
	}
	return func(ctx context.Context) ([]byte, error) {
		if result == nil {
			return marshal(admin.FailCall(ctx, a.store, id, text, reason))
		}
		return marshal(admin.ResolveCall(ctx, a.store, id, result, reason))
	}
}
