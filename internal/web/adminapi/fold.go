package adminapi

import (
	"context"
	"math"
	"time"

	"postrider/fold"
	"postrider/internal/ops"
)

func (a *API) listFoldNodes(q *request) operation {
	p := q.page()
	query := ops.NodeQuery{Search: q.text("search"), Problems: q.flag("problems"), Retired: q.flag("retired")}
	return func(ctx context.Context) ([]byte, error) {
		nodes, _, err := query.Read(ctx, a.fold, p.after.Node, p.limit+1)
		return fill(p, nodes, false, func(n *fold.NodeInfo) ([]byte, position) { return ops.FoldNode(n), position{Node: n.Node} }), err
	}
}

func (a *API) verifyFold(*request) operation {
	return func(ctx context.Context) ([]byte, error) {
		verified, err := a.fold.Verify(ctx)
		return marshal(verified), err
	}
}

func (a *API) listFoldRuns(q *request) operation {
	p := q.page()
	f := fold.RunFilter{Tenant: q.text("tenant"), Node: q.text("node"), Prefix: q.text("prefix")}
	search := fold.RunSearch{RunFilter: f, Text: q.text("search")}
	return func(ctx context.Context) ([]byte, error) {
		after := &fold.RunInfo{Tenant: p.after.Tenant, Node: p.after.Node, Run: p.after.Name}
		runs, next, err := a.fold.FindRuns(ctx, search, after, p.limit)
		if err != nil {
			return nil, err
		}

		for _, r := range runs {
			if !p.add(ops.FoldRun(&r), position{Tenant: r.Tenant, Node: r.Node, Name: r.Run}) {
				return p.json(), nil
			}
		}
		if p.more = next != nil; p.more {
			p.after = position{Tenant: next.Tenant, Node: next.Node, Name: next.Run}
		}
		return p.json(), nil
	}
}

func (a *API) showFoldRun(q *request) operation {
	at, node, history := q.runPath(), q.text("node"), q.number("history", 0, 1, math.MaxInt32)
	return func(ctx context.Context) ([]byte, error) {
		shown, err := a.fold.ShowHistory(ctx, at.tenant, at.run, node, int(history))
		if err != nil {
			return nil, err
		}
		return shown.AppendJSON(nil), nil
	}
}

func (a *API) showFoldBranches(q *request) operation {
	at, node := q.runPath(), q.text("node")
	return func(ctx context.Context) ([]byte, error) {
		branches, err := a.fold.Branches(ctx, at.tenant, at.run, node)
		if err != nil {
			return nil, err
		}
		return branches.AppendJSON(nil), nil
	}
}

// eventFilter reads the parameters that the events and the change feed share.
func (q *request) eventFilter() fold.EventFilter {
	now := time.Now()
	f := fold.EventFilter{Tenant: q.text("tenant"), Node: q.text("node"), Run: q.run(), Type: q.text("type"),
		Since: q.pastTime("since", now), Until: q.pastTime("until", now)}
	if !f.Until.IsZero() && f.Since.After(f.Until) {
		q.refuse("since", "is later than until")
	}
	return f
}

func (a *API) listEvents(q *request) operation {
	p, f := q.page(), q.eventFilter()
	var after *fold.Event
	if at := p.after; at.Branch != "" {
		after = &fold.Event{Time: time.UnixMicro(at.US), Tenant: at.Tenant, Node: at.Node, Run: at.Name, Branch: at.Branch, LSN: at.Number}
	}
	return func(ctx context.Context) ([]byte, error) {
		events, more, err := a.fold.Events(ctx, f, after, p.limit+1)
		return fill(p, events, more, func(e *fold.Event) ([]byte, position) {
			return e.AppendJSON(nil), position{US: e.Time.UnixMicro(), Tenant: e.Tenant, Node: e.Node, Name: e.Run, Branch: e.Branch, Number: e.LSN}
		}), err
	}
}

func (a *API) listWaiting(q *request) operation {
	p := q.page()
	f := fold.WaitFilter{
		Tenant:  q.text("tenant"),
		Node:    q.text("node"),
		Kind:    q.oneOf("kind", ops.WaitKinds...),
		Retired: q.flag("retired"),
	}

	var after *fold.Wait
	if at := p.after; at.Branch != "" {
		after = &fold.Wait{Since: time.UnixMicro(at.US), Node: at.Node, Branch: at.Branch, LSN: at.Number}
	}
	return func(ctx context.Context) ([]byte, error) {
		waits, err := a.fold.Waiting(ctx, f, after, p.limit+1)
		return fill(p, waits, false, func(w *fold.Wait) ([]byte, position) {
			return ops.FoldWait(w), position{US: w.Since.UnixMicro(), Node: w.Node, Branch: w.Branch, Number: w.LSN}
		}), err
	}
}
