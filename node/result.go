package node

import (
	"cmp"
	"context"

	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/wiring"
)

// awaitResult serves durable.WorkflowDef.Result. It shares the queries of the HTTP requests that wait for results.
func (n *Node) awaitResult(ctx context.Context, r *wiring.ResultWait) error {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.lifetime, cancel)()

	q := ops.ResultQuery{
		Tenant: record.DefaultTenant, Agent: r.Agent, Run: r.Run, Admin: true, Unattended: n.executor.Unattended(),
	}
	for {
		stopped := n.lifetime.Err() != nil // read first, so that the node's last step is not missed
		result, err := q.Read(ctx, n.Store())

		switch {
		case err != nil && n.lifetime.Err() != nil:
			return ErrStopped // the database is closed
		case err != nil:
			return cmp.Or(ctx.Err(), err)
		case r.Settled(result.JSON):
			return nil
		case stopped:
			return ErrStopped
		case ctx.Err() != nil:
			return ctx.Err()
		}
		n.api.AwaitChange(waiting, result.Family)
	}
}
