package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record/journal"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// SearchedInputs is how much of a run's queue is searched for a workflow's timers and awaited inputs.
const SearchedInputs = 200

// Lineage is a branch followed by its ancestors.
type Lineage []*query.BranchInfo

// LineageOf returns the lineage of one of a run's branches, or executor.ErrNotFound.
func LineageOf(d *query.RunDetail, branch string) (l Lineage, err error) {
	for i, wanted := len(d.Branches)-1, branch; i >= 0; i-- { // a parent has a lower generation than its child
		if b := &d.Branches[i]; b.Branch == wanted {
			l, wanted = append(l, b), b.Parent
		}
	}
	if len(l) == 0 {
		return nil, fmt.Errorf("%w: run %s has no branch %.40q", executor.ErrNotFound, d.Run, branch)
	}
	return l, nil
}

// Owner returns the branch on which a step of the lineage was committed.
func (l Lineage) Owner(step int64) string {
	for _, b := range l {
		if step > b.ForkStep {
			return b.Branch
		}
	}
	return l[len(l)-1].Branch
}

// CommandID returns the ID that an agent has given to a command, to which the node has added a prefix.
func CommandID(inputID string) string { return inputID[strings.LastIndexByte(inputID, '/')+1:] }

// CallsOf reads the calls of some operations by their IDs, unless retention has deleted them. The journal lacks their
// arguments.
func CallsOf(
	ctx context.Context, store *sqlite.Store, l Lineage, operations []*journal.Operation,
) (map[string]*query.CallInfo, error) {
	found, read := map[string]*query.CallInfo{}, map[int64]bool{}
	for _, op := range operations {
		step := op.Started.Step
		if op.Kind != "call" || read[step] {
			continue
		}

		calls, err := query.CallsOfStep(ctx, store, l.Owner(step), step)
		if err != nil {
			return nil, err
		}
		read[step] = true
		for i := range calls {
			found[calls[i].CallID] = &calls[i]
		}
	}
	return found, nil
}

// QueuedInputs returns the first SearchedInputs inputs of a run that no step has consumed.
func QueuedInputs(ctx context.Context, store *sqlite.Store, tenant, run string) ([]query.InputInfo, error) {
	filter := query.InputFilter{Tenant: tenant, Run: run, States: query.InputStates[:query.LiveStates], Limit: SearchedInputs}
	inputs, _, err := query.Inputs(ctx, store, filter)
	return inputs, err
}

// MissingTypes returns the types of the inputs that a workflow waits for, unless its queue has such an input. A run that
// does not exist yet waits for its start, and so does an empty name. Other agents have no such types.
func MissingTypes(ctx context.Context, store *sqlite.Store, tenant, agent, run string) ([]string, error) {
	node, err := setup.ReadNode(ctx, store)
	if err != nil || !slices.ContainsFunc(node.Report.Agents, func(a setup.Agent) bool { return a.Name == agent && a.Workflow }) {
		return nil, err
	}
	if run == "" {
		return []string{journal.Start}, nil
	}

	// The queue comes first, so that an input which a step consumes meanwhile is in the state.
	queued, err := QueuedInputs(ctx, store, tenant, run)
	if err != nil || len(queued) == SearchedInputs {
		return nil, err
	}
	d, err := query.Show(ctx, store, tenant, run)
	if err != nil && !errors.Is(err, executor.ErrNotFound) {
		return nil, err
	}
	j, ok := journal.Parse(d.State)
	if !ok && d.Step > 0 || j.Restarts() {
		return nil, nil
	}

	types := slices.DeleteFunc(j.AwaitedTypes(), func(t string) bool { return t == journal.TypeMessage })
	if slices.ContainsFunc(queued, func(in query.InputInfo) bool { return slices.Contains(types, in.Type) }) {
		return nil, nil
	}
	return slices.Compact(slices.Sorted(slices.Values(types))), nil
}
