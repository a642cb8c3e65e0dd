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

	list = list[:min(len(list), limit)]
	return list, correctGapStarts(ctx, tx, list)
}

// gapStartSQL selects the last pruned LSN up to ?5 in the history of a branch, and the LSN at which the branch forked.
const gapStartSQL = `
	WITH RECURSIVE own AS (
		SELECT b.id, b.fork_lsn
		FROM node n
		CROSS JOIN run r ON r.tenant = ?1 AND r.node = n.id AND r.name = ?3
		CROSS JOIN branch b ON b.run = r.id AND b.ulid = ?4
		WHERE n.name = ?2
	),
	line (id, top) AS (
		SELECT id, ?5 FROM own
		UNION
		SELECT b.parent, min(line.top, b.fork_lsn) FROM line CROSS JOIN branch b ON b.id = line.id
	)
	SELECT coalesce(max(min(p.hi, line.top)), 0), (SELECT fork_lsn FROM own)
	FROM line
	CROSS JOIN pruned p ON p.branch = line.id AND p.lo <= line.top`

// correctGapStarts raises Finding.After where the view gap overlooks the event before a gap: it is pruned, or a missing
// tail starts at a fork.
func correctGapStarts(ctx context.Context, tx *sql.Tx, gaps []Finding) error {
	for i := range gaps {
		g := &gaps[i]
		var pruned, fork int64
		err := tx.QueryRowContext(ctx, gapStartSQL, g.Tenant, g.Node, g.Run, g.Branch, g.Missing-1).Scan(&pruned, &fork)
		if err != nil {
			return fmt.Errorf("find the start of a gap in run %s of tenant %s: %w", g.Run, g.Tenant, err)
		}

		g.After = max(g.After, pruned)
		if g.LSN == 0 {
			g.After = max(g.After, fork)
		}
	}
	return nil
}

// findings returns the run's rows of the view gap, if the run lacks events.
func (d *gapCheck) findings(ctx context.Context, tx *sql.Tx) (list []Finding, err error) {
	missing, err := d.lacksEvents(ctx, tx)
	if err != nil {
		return nil, err
	}
	if !missing {
		return nil, nil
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
		if err != nil {
			return err
		}
		if waived {
			return nil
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
