package adminapi

import (
	"context"
	"fmt"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// runPath is the run that a path names.
type runPath struct{ tenant, agent, run string }

func (q *request) runPath() runPath {
	return runPath{q.tenant(), q.wildcards["agent"], record.ResolveRun(q.wildcards["run"])}
}

// checkAgent returns executor.ErrNotFound unless the path has the run's agent.
func (at runPath) checkAgent(agent string) error {
	if agent != at.agent {
		return fmt.Errorf("%w: run %s belongs to agent %s, not %s", executor.ErrNotFound, at.run, agent, shorten(at.agent))
	}
	return nil
}

// onRun returns an operation that calls do if the run in the path exists and belongs to the agent in the path.
func (a *API) onRun(q *request, do func(ctx context.Context, tenant, run string) ([]byte, error)) operation {
	at := q.runPath()
	return func(ctx context.Context) ([]byte, error) {
		activity, err := query.ReadActivity(ctx, a.store, at.tenant, at.run)
		if err == nil {
			err = at.checkAgent(activity.Agent)
		}
		if err != nil {
			return nil, err
		}
		return do(ctx, at.tenant, at.run)
	}
}

// marshal returns the JSON of a result whose type defines that JSON.
func marshal[T any](result T, err error) ([]byte, error) { return ops.AppendJSON(nil, result), err }

func (a *API) listRuns(q *request) operation {
	p := q.page()
	f := query.RunFilter{Tenant: q.tenant(), Agent: q.text("agent"), Status: q.oneOf("status", query.RunStatuses...), Search: q.text("search"),
		AfterTenant: p.after.Tenant, AfterRun: p.after.Name, Limit: p.limit}
	return func(ctx context.Context) ([]byte, error) {
		found, err := query.FindRuns(ctx, a.store, f)
		if err != nil {
			return nil, err
		}
		for _, r := range found.Runs {
			if !p.add(ops.Run(&r), position{Tenant: r.Tenant, Name: r.Run}) {
				return p.json(), nil
			}
		}
		p.more, p.after = found.More, position{Tenant: found.LastTenant, Name: found.LastRun}
		return p.json(), nil
	}
}

func (a *API) showRun(q *request) operation {
	return a.onRun(q, func(ctx context.Context, tenant, run string) ([]byte, error) {
		d, err := ops.ReadRun(ctx, a.store, tenant, run)
		if err != nil {
			return nil, err
		}
		return d.JSON(), nil
	})
}

func (a *API) removeRun(q *request) operation {
	reason := q.optional("reason")
	return a.onRun(q, func(ctx context.Context, tenant, run string) ([]byte, error) {
		return marshal(admin.RemoveRun(ctx, a.store, tenant, run, reason))
	})
}

// restartRun serves resume and reopen.
func (a *API) restartRun(restart func(ctx context.Context, store *sqlite.Store, tenant, run, reason string) (admin.Resumed, error)) func(*request) operation {
	return func(q *request) operation {
		reason := q.body.text("reason")
		return a.onRun(q, func(ctx context.Context, tenant, run string) ([]byte, error) {
			return marshal(restart(ctx, a.store, tenant, run, reason))
		})
	}
}

func (a *API) resumeAll(q *request) operation {
	tenant, agents, reason := q.tenant(), q.body.texts("agents"), q.body.text("reason")
	if q.body.has("agents") && len(agents) == 0 {
		q.refuse("agents", "must not be empty; omit it to resume the runs of all agents")
	}
	return func(ctx context.Context) ([]byte, error) {
		resumed, err := ops.ResumeAll(ctx, a.store, tenant, agents, reason)
		items := make([][]byte, len(resumed))
		for i, r := range resumed {
			items[i] = ops.AppendJSON(nil, r)
		}
		return listJSON(items, nil), err
	}
}
