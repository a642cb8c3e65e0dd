package fold

import (
	"cmp"
	"context"
	"database/sql"
	"slices"

	"postrider/internal/sqlite"
)

// The fold rule hides a run whenever its history is in doubt: after a higher epoch, or while a branch's start is
// missing. A consumer of the feed cannot take back a deletion, so table visible shrinks only on one of these pieces of
// evidence:
//
//   - A lineage leaves the branch at a fork. The events after the fork are undone.
//   - The branch descends from a lineage whose head is newer. All of its events are undone.
//   - The branch is from before a restore, and the node's complete heads list neither it nor a descendant, and do not
//     show that it expired. See feed_undecided.go.
//
// Table visible grows as the rule says.

// parkedPageSize is how many parked events updateVisibility reads at a time.
const parkedPageSize = 512

// branchVisibility is a branch with its row of table visible.
type branchVisibility struct {
	segment
	owner     string // empty if the branch was only named as a parent
	latest    int64
	surviving bool

	// stored is the row as it was read, and visible is the row that updateVisibility computes.
	stored, visible visibleRow
}

// visibleRow is a row of table visible. A branch without one has the zero range, and nothing undone.
type visibleRow struct {
	lo, hi    int64
	undone    int64 // a NULL in the table is read as unbounded
	undoneSeq int64
}

// compare orders the branches of a run from the oldest to the newest.
func (b *branchVisibility) compare(o *branchVisibility) int {
	return cmp.Or(cmp.Compare(b.epoch, o.epoch), cmp.Compare(b.gen, o.gen), cmp.Compare(b.ulid, o.ulid))
}

// runVisibility is the branches of one run, oldest first.
type runVisibility struct {
	id       int64
	branches []*branchVisibility
	byID     map[int64]*branchVisibility
}

// parent returns nil for a root, and wherever a lineage would end.
func (r *runVisibility) parent(b *branchVisibility) *branchVisibility {
	if p := r.byID[b.parent]; p != nil && p.gen < b.gen {
		return p
	}
	return nil
}

// updateVisibility brings a run's rows of table visible up to date, and adds the differences to the feed: retractions
// first.
func (w *feedWriter) updateVisibility(ctx context.Context, tx *sqlite.Tx, id int64) error {
	run, err := readRunVisibility(ctx, tx, id)
	if err != nil {
		return err
	}

	var listing headsListing
	if slices.ContainsFunc(run.branches, func(b *branchVisibility) bool { return b.epoch < b.latest }) {
		if err := listing.read(ctx, tx, id); err != nil {
			return err
		}

		kept, err := run.keepExpired(ctx, tx, &listing)
		if err != nil {
			return err
		}
		if kept {
			run, err = readRunVisibility(ctx, tx, id)
			if err != nil {
				return err
			}
		}
	}

	live, err := lineages(ctx, tx, id)
	if err != nil {
		return err
	}
	live = slices.DeleteFunc(live, func(l lineage) bool { return !l.known })

	limits, err := run.limits(ctx, tx, live, &listing)
	if err != nil {
		return err
	}
	for _, b := range run.branches {
		if limit, ok := limits[b]; ok {
			if err := w.applyLimit(ctx, tx, id, b, limit); err != nil {
				return err
			}
		}
	}

	for i := range live {
		if err := w.extend(ctx, tx, run, &live[i]); err != nil {
			return err
		}
	}

	for _, b := range run.branches {
		if err := w.save(ctx, tx, b); err != nil {
			return err
		}
	}
	return nil
}

func readRunVisibility(ctx context.Context, tx *sqlite.Tx, id int64) (*runVisibility, error) {
	run := &runVisibility{id: id, byID: map[int64]*branchVisibility{}}
	err := sqlite.EachRow(ctx, tx, "read branches", `
		SELECT
			b.id,
			coalesce(b.parent, 0),
			b.ulid,
			b.epoch,
			b.gen,
			b.fork_lsn,
			coalesce(e.owner, ''),
			coalesce(e.latest, 0),
			EXISTS (SELECT 1 FROM surviving s WHERE s.branch = b.id),
			coalesce(v.lo, 0),
			coalesce(v.hi, 0),
			coalesce(v.undone, ?2),
			coalesce(v.undone_seq, 0)
		FROM run r
		CROSS JOIN branch b ON b.run = r.id
		LEFT JOIN epoch e ON e.node = r.node AND e.db = b.db AND e.epoch = b.epoch
		LEFT JOIN visible v ON v.branch = b.id
		WHERE r.id = ?1`,
		[]any{id, int64(unbounded)},
		func(rows *sql.Rows) error {
			b := &branchVisibility{}
			v := &b.stored
			err := rows.Scan(&b.branch, &b.parent, &b.ulid, &b.epoch, &b.gen, &b.lo, &b.owner, &b.latest, &b.surviving,
				&v.lo, &v.hi, &v.undone, &v.undoneSeq)
			b.visible = b.stored
			run.branches = append(run.branches, b)
			run.byID[b.branch] = b
			return err
		})

	slices.SortFunc(run.branches, (*branchVisibility).compare)
	return run, err
}

// limits returns the LSN after which each branch is undone. It leaves out the branches about which there is no
// evidence, and records whether complete heads would provide more.
func (r *runVisibility) limits(
	ctx context.Context, tx *sqlite.Tx, live []lineage, listing *headsListing,
) (map[*branchVisibility]int64, error) {
	limits := map[*branchVisibility]int64{}
	heads := map[*branchVisibility]*branchVisibility{}
	undecided := false
	for _, l := range live {
		head := r.byID[l.head().branch]
		for _, p := range l.segments {
			b, limit := r.byID[p.branch], p.hi
			// Heads that list an old branch may be followed by heads that list its child, so they do not reverse a
			// rewind yet.
			headIsOld := head.epoch < head.latest
			reversesRewind := limit > b.stored.undone
			if headIsOld && reversesRewind && listing.owner != l.owner {
				limit = b.stored.undone
				undecided = true
			}

			limits[b] = max(limits[b], limit)
			heads[b] = head
			b.owner = cmp.Or(b.owner, l.owner)
		}
	}

	kept := map[*branchVisibility]bool{}
	for _, b := range r.branches {
		if !b.surviving {
			continue
		}
		for p := b; p != nil && !kept[p]; p = r.parent(p) {
			kept[p] = true
		}
	}

	for _, b := range r.branches {
		if heads[b] != nil || b.stored.undone == 0 {
			continue
		}

		ancestor := r.parent(b)
		for ancestor != nil && heads[ancestor] == nil {
			ancestor = r.parent(ancestor)
		}

		mayBeDiscarded := b.epoch < b.latest && !kept[b]
		undoneByFork := ancestor != nil && b.compare(heads[ancestor]) < 0
		discarded := mayBeDiscarded && listing.owner == b.owner
		if undoneByFork || discarded {
			limits[b] = 0
		} else if mayBeDiscarded {
			undecided = true
		}
	}

	return limits, listing.setUndecided(ctx, tx, r.id, undecided)
}

// applyLimit makes limit the LSN after which a branch is undone.
func (w *feedWriter) applyLimit(ctx context.Context, tx *sqlite.Tx, run int64, b *branchVisibility, limit int64) error {
	v := &b.visible
	boundsMove := limit < v.undone || v.lo != b.lo
	if v.hi == unbounded && boundsMove {
		s, err := w.span(ctx, tx, b.branch)
		if err != nil {
			return err
		}
		v.hi = max(s.last, v.lo)
	}

	if v.lo != b.lo {
		if err := w.moveStart(ctx, tx, b); err != nil {
			return err
		}
	}

	previous := v.undone
	v.undone = limit
	switch {
	case limit < previous:
		end := max(limit, v.lo)
		err := w.retract(ctx, tx, undoKind, b.branch, end+1, v.hi)
		v.hi = min(v.hi, end)
		v.undoneSeq = w.seq
		return err
	case limit > previous:
		// A restore has reversed a rewind; consumers have deleted the events, so pruned ones are missing again.
		if err := forgetPruned(ctx, tx, b.branch, previous); err != nil {
			return err
		}
		return queueGapCheck(ctx, tx, run)
	}
	return nil
}

// moveStart makes a branch's visible range start at its fork. If that moves the start across stored events, which takes
// contradictory messages, the range starts again empty.
func (w *feedWriter) moveStart(ctx context.Context, tx *sqlite.Tx, b *branchVisibility) error {
	v := &b.visible
	restart := v.hi == v.lo
	if !restart {
		err := tx.Get(ctx,
			"SELECT EXISTS (SELECT 1 FROM record WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?)",
			[]any{b.branch, min(v.lo, b.lo), max(v.lo, b.lo)}, &restart)
		if err != nil {
			return err
		}
		if restart {
			if err := w.retract(ctx, tx, replaceKind, b.branch, v.lo+1, v.hi); err != nil {
				return err
			}
		}
	}

	v.lo = b.lo
	if restart || v.hi < v.lo {
		v.hi = v.lo
	}
	return nil
}

// extend appends the events of a lineage that are not visible yet, up to its first gap.
func (w *feedWriter) extend(ctx context.Context, tx *sqlite.Tx, run *runVisibility, l *lineage) error {
	var last int64 // the last stored event that is visible
	for _, p := range l.segments {
		v := &run.byID[p.branch].visible
		limit := min(p.hi, v.undone)
		err := tx.Get(ctx,
			"SELECT coalesce(max(lsn), ?4) FROM record WHERE branch = ?1 AND shown = 1 AND lsn > ?2 AND lsn <= ?3",
			[]any{p.branch, v.lo, min(v.hi, limit), last}, &last)
		if err != nil {
			return err
		}

		for more := v.hi < limit; more; {
			page, err := readParked(ctx, tx, p.branch, v.hi, limit)
			if err != nil {
				return err
			}

			for _, e := range page {
				if e.prevLSN != last {
					if waived, err := isWaived(ctx, tx, l.segments, e.prevLSN); !waived {
						return err
					}
				}

				if err := w.append(ctx, tx, e.id); err != nil {
					return err
				}
				v.hi, last = e.lsn, e.lsn
			}
			more = len(page) == parkedPageSize
		}

		if limit == unbounded && v.hi > v.lo {
			v.hi = unbounded
		}
	}
	return nil
}

type parkedEvent struct{ id, lsn, prevLSN int64 }

// readParked returns the first page of the events in (lo, hi] of a branch.
func readParked(ctx context.Context, tx *sqlite.Tx, branch, lo, hi int64) ([]parkedEvent, error) {
	return sqlite.All(ctx, tx, "read parked events", `
		SELECT id, lsn, prevlsn
		FROM record
		WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?
		ORDER BY lsn
		LIMIT ?`,
		[]any{branch, lo, hi, parkedPageSize}, func(e *parkedEvent) []any { return []any{&e.id, &e.lsn, &e.prevLSN} })
}

// save writes a branch's row of table visible, if it has changed.
func (w *feedWriter) save(ctx context.Context, tx *sqlite.Tx, b *branchVisibility) error {
	v := b.visible
	if v == b.stored {
		return nil
	}

	w.spans[b.branch] = nil
	w.changed = true
	_, _, err := tx.Exec(ctx, `
		INSERT INTO visible (branch, db, lo, hi, undone, undone_seq)
		VALUES (?, ?, ?, ?, nullif(?, ?), ?)
		ON CONFLICT DO UPDATE SET
			db = iif(hi = lo, excluded.db, db),
			lo = excluded.lo,
			hi = excluded.hi,
			undone = excluded.undone,
			undone_seq = excluded.undone_seq`,
		b.branch, b.owner, v.lo, v.hi, v.undone, int64(unbounded), v.undoneSeq)
	return err
}
