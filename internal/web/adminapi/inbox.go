package adminapi

import (
	"context"

	"postrider/executor/query"
	"postrider/internal/ops"
)

func (a *API) listInputs(q *request) operation {
	run := q.run()
	return a.inputs(q, run, q.states("state", func(given []string) ([]string, error) { return ops.InputStates(given, run) }))
}

func (a *API) listDeadInputs(q *request) operation {
	return a.inputs(q, q.run(), []string{query.InputDead})
}

// inputsPerQuery is the number of inputs that one query reads with their data. It is small because each may hold 8 MiB.
const inputsPerQuery = 8

func (a *API) inputs(q *request, run string, states []string) operation {
	p := q.page()
	f := query.InputFilter{Tenant: q.tenant(), Run: run, Agent: q.text("agent"), States: states, Data: q.flag("data")}
	return func(ctx context.Context) (_ []byte, err error) {
		for p.more = true; p.more && !p.full(); {
			f.From = query.InputPosition{SteadyDueUS: p.after.US, Row: p.after.Number}
			if f.Limit = p.limit - len(p.items); f.Data {
				f.Limit = min(f.Limit, inputsPerQuery)
			}
			var inputs []query.InputInfo
			if inputs, p.more, err = query.Inputs(ctx, a.store, f); err != nil {
				return nil, err
			}

			for _, in := range inputs {
				if at := in.Position(); !p.add(ops.Input(&in, f.Data), position{US: at.SteadyDueUS, Number: at.Row}) {
					break
				}
			}
		}

		if len(p.items) == 0 {
			err = ops.CheckRun(ctx, a.store, f.Tenant, f.Run)
		}
		return p.json(), err
	}
}
