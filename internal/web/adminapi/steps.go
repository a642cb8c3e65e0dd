package adminapi

import (
	"cmp"
	"context"
	"fmt"

	"postrider/executor"
	"postrider/executor/admin"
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

func (a *API) rewind(q *request) operation {
	body := q.body
	body.require("to")
	r := admin.Rewinding{To: body.step("to"), Reason: body.text("reason"), DryRun: body.flag("dry_run"),
		Inputs: body.texts("inputs"), AllInputs: body.flag("all_inputs")}
	if r.AllInputs && len(r.Inputs) > 0 {
		q.refuse("inputs", "inputs and all_inputs are mutually exclusive")
	}
	if expect := body.step("expect_step"); body.has("expect_step") {
		r.Expect = &expect
	}
	if text := body.raw("inject"); text != nil {
		inject := q.parseObject("inject", text)
		inject.require("type", "data")
		r.Inject = &executor.Input{Type: inject.text("type"), Data: inject.raw("data"), Source: "http"}
	}
	return a.onRun(q, func(ctx context.Context, tenant, run string) ([]byte, error) {
		r.Tenant, r.Run = tenant, run
		return marshal(r.Do(ctx, a.store))
	})
}
