package fold

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
)

// Gaps returns up to limit current gaps of a node, or of all nodes if node is empty, in the order of
// Verification.Findings. It covers the runs that NodeInfo.IncompleteRuns counts, with the first 64 gaps of each branch.
// Unlike Verify, it reads only the runs that are queued for a gap check.
func (f *Fold) Gaps(ctx context.Context, node string, limit int) (list []Finding, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		list, err = listGaps(ctx, tx, node, max(limit, 1))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list gaps: %w", err)
	}
	return list, nil
}

func listGaps(ctx context.Context, tx *sql.Tx, node string, limit int) (list []Finding, err error) {
	own, err := readScope(ctx, tx)
	if err != nil {
		return nil, err
	}
	queued, err := listQueuedOf(ctx, tx, own, node, cmp.Or(node, "\U0010ffff"))
	if err != nil {
		return nil, err
	}

	slices.SortFunc(queued, func(a, b queuedRun) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.name, b.name), cmp.Compare(a.node, b.node))
	})

	for i := 0; i < len(queued) && len(list) < limit; i++ {
		d := &queued[i]
		gaps, err := d.findings(ctx, tx)
		if err != nil {
			return nil, fmt.Errorf("check run %s of tenant %s: %w", d.name, d.tenant, err)
		}
		list = append(list, gaps...)
	}
	return list[:min(len(list), limit)], nil
}

// findings returns the run's rows of the view gap, if the run lacks events.
func (d *gapCheck) findings(ctx context.Context, tx *sql.Tx) (list []Finding, err error) {
	if missing, err := d.lacksEvents(ctx, tx); err != nil || !missing {
		return nil, err
	}

	all, err := lineages(ctx, tx, d.run)
	if err != nil {
		return nil, err
	}

	for i := range all {
		err := all[i].eachGap(ctx, tx, func(branch string, g gap) {
			list = append(list, Finding{
				What:    "gap",
				Tenant:  d.tenant,
				Node:    d.node,
				Run:     d.name,
				Branch:  branch,
				After:   g.after,
				Missing: g.missing,
				LSN:     g.next,
			})
		})
		if err != nil {
			return nil, err
		}
	}

	slices.SortStableFunc(list, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Branch, b.Branch), cmp.Compare(a.After, b.After))
	})
	return list, nil
}

// eachGap evaluates the view gap for one lineage. SQLite would evaluate the view for all runs before selecting one.
func (l *lineage) eachGap(ctx context.Context, tx *sql.Tx, add func(branch string, g gap)) (err error) {
	addUnlessWaived := func(branch string, g gap) error {
		waived, err := isWaived(ctx, tx, l.segments, g.missing)
		if err != nil || waived {
			return err
		}

		g.after = max(g.after, 0)
		add(branch, g)
		return nil
	}

	last := bit(l.known) - 1 // no prevlsn matches the start of an unplaced branch
	for _, p := range l.segments {
		var gaps []gap
		gaps, last, err = p.gaps(ctx, tx, last)
		if err != nil {
			return err
		}

		for _, g := range gaps {
			if err := addUnlessWaived(p.ulid, g); err != nil {
				return err
			}
		}
	}

	head := l.head()
	if l.shipped <= max(last, head.lo) {
		return nil
	}
	if last <= head.lo { // the view counts only the head's own events before a missing tail
		last = 0
	}
	return addUnlessWaived(head.ulid, gap{after: last, missing: l.shipped})
}
