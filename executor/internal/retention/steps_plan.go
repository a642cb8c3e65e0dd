package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/executor/internal/history"
	"postrider/executor/internal/restored"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// prunePlan is one round of deleting a run's old steps. Branches that were abandoned at those steps are truncated
// first. Then run.oldest advances, and the unreachable rows are queued for deletion.
type prunePlan struct {
	run, live int64
	oldest    int64
	limit     int64 // steps from this one on are kept
	// steps is the most steps to prune in this round, if that is more than a block.
	steps int64

	to       int64 // the new run.oldest
	deletes  []pendingDelete
	truncate []truncation
}

// stepBranchQuery finds the branch that holds step ?2 of the lineage ending in branch ?1. It selects that branch, its
// last step in the lineage and its successor (0 for the live branch).
const stepBranchQuery = `WITH RECURSIVE up (id, parent, fork_step, last, child, n) AS (
		SELECT id, parent, fork_step, head_step, 0, 0
		FROM branch
		WHERE id = ?1
		UNION ALL
		SELECT p.id, p.parent, p.fork_step, u.fork_step, u.id, u.n + 1
		FROM up u
		JOIN branch p ON p.id = u.parent
		WHERE u.fork_step >= ?2
	)
	SELECT id, last, child FROM up ORDER BY n DESC LIMIT 1`

// plan decides how far run.oldest can advance in one round, at most to the next branch, and which rows that frees. If
// abandoned branches fork in that range, it plans only their truncation. old is the highest checkpoint ID that is old
// enough.
func (p *prunePlan) plan(ctx context.Context, store *sqlite.Store, old int64) error {
	p.to = p.oldest
	var branch, last, child int64
	err := store.Get(ctx, stepBranchQuery, []any{p.live, p.oldest}, &branch, &last, &child)
	if errors.Is(err, sql.ErrNoRows) {
		return nil // the run was removed meanwhile
	}
	if err != nil {
		return err
	}

	own, err := ownSteps(ctx, store, branch, p.oldest, min(last, p.limit, chain.Floor(p.oldest+max(p.steps, batchRows))))
	if err != nil {
		return err
	}
	if len(own) == 0 {
		return nil
	}

	if own[0].id <= old {
		if p.limit, err = restored.PruneLimit(ctx, store, p.run, p.live, p.limit); err != nil {
			return err
		}
	}

	var first checkpoint // the first step to keep
	n := slices.IndexFunc(own, func(c checkpoint) bool { return c.step >= p.limit || c.id > old })
	switch {
	case n >= 0:
		first = own[n]
	case own[len(own)-1].step < last:
		n = len(own) - 1
		first = own[n]
	default: // all steps of this branch are pruned
		n = len(own)
		next, err := p.stepAfter(ctx, store, last)
		if err != nil {
			return err
		}
		if len(next) == 0 {
			return nil
		}
		first = next[0]
	}
	if n == 0 {
		return nil
	}

	p.truncate, err = sqlite.All(ctx, store, "list abandoned branches", abandonedQuery,
		[]any{branch, child, p.oldest, first.step, last},
		func(tr *truncation) []any { return []any{&tr.branch, &tr.keep} })
	if err != nil {
		return err
	}
	if len(p.truncate) > 0 { // this round only truncates
		return nil
	}

	if err := p.planDeletes(ctx, store, own[:n], first); err != nil {
		return err
	}
	p.to = first.step
	return nil
}

// stepAfter lists the step of the live lineage that follows step last. The list is empty if the run was removed.
func (p *prunePlan) stepAfter(ctx context.Context, store *sqlite.Store, last int64) ([]checkpoint, error) {
	var owner int64 // not always the child: a branch that a restore opened may have no steps
	err := store.Get(ctx, stepBranchQuery, []any{p.live, last + 1}, &owner, new(int64), new(int64))
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return ownSteps(ctx, store, owner, last+1, last+1)
}

// planDeletes adds the pruned steps and their bases to p.deletes. first is the first step to keep.
func (p *prunePlan) planDeletes(ctx context.Context, store *sqlite.Store, pruned []checkpoint, first checkpoint) error {
	// Keeping the first step and its bases keeps all later states readable; see package history.
	oldBases, err := stateBases(ctx, store, pruned[0].id)
	if err != nil {
		return err
	}
	needed, err := stateBases(ctx, store, first.id)
	if err != nil {
		return err
	}

	slices.Reverse(oldBases)
	before := int64(-1)
	for _, c := range append(oldBases, pruned[1:]...) {
		kind := int64(kindSteps)
		if slices.ContainsFunc(needed, func(b checkpoint) bool { return b.id == c.id }) {
			if c.step < pruned[0].step {
				continue // an earlier round deleted its inputs
			}
			kind = kindStepInputs
		}

		last := len(p.deletes) - 1
		extendsLast := c.step > pruned[0].step && before == c.step-1 && p.deletes[last].kind == kind
		if extendsLast {
			p.deletes[last].row = c.id
		} else {
			p.deletes = append(p.deletes, pendingDelete{run: p.run, kind: kind, row: c.id, low: c.step - 1})
		}
		before = c.step
	}

	return nil
}

// apply executes the plan, unless the run was rewound or removed since the plan was made.
func (p *prunePlan) apply(ctx context.Context, tx *sqlite.Tx) error {
	n, _, err := tx.Exec(ctx, "UPDATE run SET oldest = ? WHERE id = ? AND oldest = ? AND live = ?",
		p.to, p.run, p.oldest, p.live)
	if err != nil {
		return err
	}
	if n == 0 { // the run was rewound or removed
		return nil
	}

	for _, tr := range p.truncate {
		if err := tr.apply(ctx, tx); err != nil {
			return fmt.Errorf("truncate branch %d: %w", tr.branch, err)
		}
	}
	for _, d := range p.deletes {
		if err := d.queue(ctx, tx); err != nil {
			return err
		}
	}

	return nil
}

// queueOldestState queues the oldest checkpoint of a run and its bases one by one, because no walk leads to them.
func queueOldestState(ctx context.Context, tx *sqlite.Tx, run, live, oldest int64) error {
	var branch, last, child int64
	err := tx.Get(ctx, stepBranchQuery, []any{live, oldest}, &branch, &last, &child)
	if err != nil {
		return err
	}
	own, err := ownSteps(ctx, tx, branch, oldest, oldest)
	if err != nil {
		return err
	}
	if len(own) == 0 {
		return nil
	}

	bases, err := stateBases(ctx, tx, own[0].id)
	if err != nil {
		return err
	}
	for _, c := range bases {
		if err := (pendingDelete{run: run, kind: kindSteps, row: c.id, low: c.step - 1}).queue(ctx, tx); err != nil {
			return err
		}
	}

	return nil
}

// checkpoint is the position of a row of table checkpoint.
type checkpoint struct{ id, step int64 }

// ownStepsQuery lists steps ?2 to ?3 of branch ?1.
var ownStepsQuery = "SELECT c.id, c.step FROM " + chain.Steps.Range("?1", "?2 - 1", "?3") + "ORDER BY c.step"

func ownSteps(ctx context.Context, from sqlite.Querier, branch, first, last int64) ([]checkpoint, error) {
	return sqlite.All(ctx, from, "list old steps", ownStepsQuery, []any{branch, first, last},
		func(c *checkpoint) []any { return []any{&c.id, &c.step} })
}

// stateBases lists a checkpoint and the bases of its state, newest first.
func stateBases(ctx context.Context, from sqlite.Querier, id int64) ([]checkpoint, error) {
	return sqlite.All(ctx, from, "list the bases of a state",
		history.WithBases+"SELECT id, step FROM checkpoint WHERE id IN (SELECT id FROM base) ORDER BY id DESC",
		[]any{id}, func(c *checkpoint) []any { return []any{&c.id, &c.step} })
}
