package adminapi

import (
	"cmp"
	"context"
	"fmt"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/ops"
)

func (a *API) listSteps(q *request) operation {
	p := q.page()
	before := cmp.Or(p.after.Number, q.number("before", 0, 1, maxNumber))
	return a.onRun(q, func(ctx context.Context, tenant, run string) ([]byte, error) {
		steps, err := query.Steps(ctx, a.store, tenant, run, before, p.limit+1)
		return fill(p, steps, false, func(s *query.StepInfo) ([]byte, position) { return ops.Step(s), position{Number: s.Step} }), err
	})
}

func (a *API) showStep(q *request) operation {
	step, branch := q.parseNumber("step", q.wildcards["step"], 0, maxNumber), q.text("branch")
	return a.onRun(q, func(ctx context.Context, tenant, run string) (_ []byte, err error) {
		if branch == "" {
			branch, err = a.liveBranchOf(ctx, tenant, run, step)
		} else {
			err = query.CheckBranch(ctx, a.store, tenant, run, branch)
		}
		if err != nil {
			return nil, err
		}
		effects, err := ops.ReadEffects(ctx, a.store, branch, step)
		if err != nil {
			return nil, err
		}
		return effects.WithInput(tenant, run), nil
	})
}

// liveBranchOf returns the branch that holds a step of a run's live lineage.
func (a *API) liveBranchOf(ctx context.Context, tenant, run string, step int64) (string, error) {
	steps, err := query.Steps(ctx, a.store, tenant, run, step+1, 1)
	if err != nil {
		return "", err
	}
	if len(steps) == 0 || steps[0].Step != step {
		return "", fmt.Errorf("%w: the live lineage of run %s has no step %d", executor.ErrNotFound, run, step)
	}
	return steps[0].Branch, nil
}
