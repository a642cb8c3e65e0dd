package fold

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// maxCached limits the number of cached branch rows, which take about 400 bytes each.
const maxCached = 50_000

type branchName struct {
	node string
	key  record.BranchKey
}

// branchRow caches a branch, so that a record with nothing new about its branch can be stored without updating it.
type branchRow struct {
	id, epoch, gen int64
	db             string
	node, run      int64
	last           int64 // LSN of a stored event on the branch, usually the newest
}

// branch finds or creates the row of a record's branch. It raises the branch's database ID, epoch and generation, and
// the node's epoch, to the record's values. expected means that the row probably exists.
func (b *batch) branch(ctx context.Context, tx *sqlite.Tx, r *record.Record, expected bool) (*branchRow, error) {
	name := branchName{r.Node, r.Key}
	row := b.branches[name]
	if row == nil {
		b.f.mu.Lock()
		var known branchRow
		if b.f.cachedAt == b.feed.forgets { // otherwise retention may have deleted the row
			known = b.f.cached[name]
		}
		b.f.mu.Unlock()
		row = &known
	}

	if row.id == 0 && expected { // cheaper than the upserts, which a branch known only from a hole may still need
		err := tx.Get(ctx, `
			SELECT
				coalesce(max(b.id), 0),
				coalesce(b.db, ''),
				coalesce(b.epoch, 0),
				coalesce(b.gen, 0),
				coalesce(n.id, 0),
				coalesce(r.id, 0)
			FROM node n
			CROSS JOIN run r ON r.tenant = ?2 AND r.name = ?3 AND r.node = n.id
			CROSS JOIN branch b ON b.run = r.id AND b.ulid = ?4
			WHERE n.name = ?1 AND b.epoch BETWEEN 1 AND n.epoch`,
			[]any{r.Node, r.Key.Tenant, r.Key.Run, r.Key.Branch},
			&row.id, &row.db, &row.epoch, &row.gen, &row.node, &row.run)
		if err != nil {
			return nil, err
		}
	}

	outdated := r.DB > row.db || r.Epoch > row.epoch || r.Gen > row.gen
	if row.id == 0 || outdated {
		var err error
		if row.node, err = b.upsertNode(ctx, tx, r.Node, r.Epoch); err != nil {
			return nil, err
		}
		if row.run, err = upsertRun(ctx, tx, r.Key.Tenant, r.Key.Run, row.node); err != nil {
			return nil, err
		}

		row.db, row.epoch, row.gen = r.DB, r.Epoch, r.Gen
		if err := b.upsertBranch(ctx, tx, row, r.Key.Branch); err != nil {
			return nil, err
		}
		if err := b.addEpoch(ctx, tx, row.node, row.db, row.epoch); err != nil {
			return nil, err
		}
	}

	b.branches[name] = row
	return row, nil
}

// cacheBranches adds the branch rows of a committed batch to the cache.
func (f *Fold) cacheBranches(b *batch) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.cached)+len(b.branches) > maxCached || f.cachedAt != b.feed.forgets {
		clear(f.cached)
	}
	f.cachedAt = b.feed.forgets
	for name, row := range b.branches {
		f.cached[name] = *row
	}
}
