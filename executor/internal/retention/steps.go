package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
)

// prunePlan is how a run loses old steps: first the branches that rewinds abandoned at them are cut back, then run.oldest
// moves, and what nobody needs any more becomes remains.
type prunePlan struct {
	run, live int64
	oldest    int64
	limit     int64 // no step from here on goes

	to       int64 // the new oldest
	deletes  []pendingDelete
	truncate []truncation
}

// truncation is what stays of an abandoned branch: it ends with step keep.
type truncation struct{ branch, keep int64 }

// pruneSteps has each run keep its newest KeepSteps steps and those of the last KeepFor, and any whose records are not all shipped.
// What a rewind abandoned goes with the step it went back to.
func (c *Cleaner) pruneSteps(ctx context.Context) (more bool, err error) {
	if c.policy.KeepSteps == 0 && c.policy.KeepFor == 0 {
		return false, nil
	}
	old := watermarks{checkpoint: math.MaxInt64}
	if c.policy.KeepFor > 0 {
		if old, err = c.watermarksAt(ctx, c.policy.KeepFor); err != nil {
			return false, err
		}
	}
	// Steps without input go back to the last one that had one: it stays with them.
	var list []*prunePlan
	err = sqlite.EachRow(ctx, c.store, "look for runs with old steps", `SELECT r.id, r.live, r.oldest, b.head_step + 1 - max(?2, r.continues) FROM run r JOIN branch b ON b.id = r.live
		WHERE r.id > ?1 AND r.oldest < b.head_step + 1 - max(?2, r.continues) ORDER BY r.id LIMIT ?3`, []any{c.pass.run, max(1, c.policy.KeepSteps), batchRows}, func(rows *sql.Rows) error {
		s := &prunePlan{}
		list = append(list, s)
		return rows.Scan(&s.run, &s.live, &s.oldest, &s.limit)
	})
	if err != nil || len(list) == 0 {
		return false, err
	}
	next := list[len(list)-1].run
	var plans []*prunePlan
	for _, s := range list {
		if err := s.plan(ctx, c.store, old.checkpoint); err != nil {
			return false, fmt.Errorf("find old steps of run %d: %w", s.run, err)
		}
		if s.to == s.oldest && len(s.truncate) == 0 {
			continue
		}
		next = min(next, s.run-1) // there may be more of it
		if plans = append(plans, s); len(plans) == 8 {
			break
		}
	}
	if len(plans) > 0 {
		err := c.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			for _, s := range plans {
				if err := s.apply(ctx, tx); err != nil {
					return fmt.Errorf("move the oldest step of run %d: %w", s.run, err)
				}
			}
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	c.pass.run = next
	return true, nil
}

// stepBranchQuery finds the branch that has step ?2 of the live lineage that ends with branch ?1, the last step of it that belongs
// there, and the next branch; 0: it is the live one.
const stepBranchQuery = `WITH RECURSIVE up (id, parent, fork_step, last, child, n) AS (
	SELECT id, parent, fork_step, head_step, 0, 0 FROM branch WHERE id = ?1
	UNION ALL SELECT p.id, p.parent, p.fork_step, u.fork_step, u.id, u.n + 1 FROM up u JOIN branch p ON p.id = u.parent WHERE u.fork_step >= ?2)
	SELECT b.id, u.last, u.child, b.shipped FROM up u JOIN branch b ON b.id = u.id ORDER BY u.n DESC LIMIT 1`

// plan finds out how far the oldest step can move at once, at most to the next branch, and what goes then. If abandoned
// branches go with it, they are first.
func (s *prunePlan) plan(ctx context.Context, store *sqlite.Store, old int64) error {
	s.to = s.oldest
	var branch, last, child, shipped int64
	err := store.Get(ctx, stepBranchQuery, []any{s.live, s.oldest}, &branch, &last, &child, &shipped)
	if errors.Is(err, sql.ErrNoRows) {
		return nil // removed meanwhile
	}
	if err != nil {
		return err
	}
	own, err := ownSteps(ctx, store, branch, s.oldest, min(last, s.limit, (s.oldest+batchRows)/16*16))
	if err != nil || len(own) == 0 {
		return err
	}
	var first checkpoint // that stays
	n := slices.IndexFunc(own, func(c checkpoint) bool { return c.step >= s.limit || c.id > old || c.lsn > shipped })
	switch {
	case n >= 0:
		first = own[n]
	case own[len(own)-1].step < last:
		n = len(own) - 1
		first = own[n]
	default: // all of this branch goes
		n = len(own)
		next, err := ownSteps(ctx, store, child, last+1, last+1)
		if err != nil || len(next) == 0 {
			return err
		}
		first = next[0]
	}
	if n == 0 {
		return nil
	}
	err = sqlite.EachRow(ctx, store, "list abandoned branches", abandonedQuery, []any{branch, child, s.oldest, first.step, last}, func(rows *sql.Rows) error {
		var a truncation
		err := rows.Scan(&a.branch, &a.keep)
		s.truncate = append(s.truncate, a)
		return err
	})
	if err != nil || len(s.truncate) > 0 {
		return err
	}
	// A state is stored upon that of the step before it, or upon one that this is stored upon: so who keeps the first step, and
	// what it is stored upon, can read all that follow.
	goes, err := stateBases(ctx, store, own[0].id)
	if err != nil {
		return err
	}
	needed, err := stateBases(ctx, store, first.id)
	if err != nil {
		return err
	}
	slices.Reverse(goes)
	before := int64(-1)
	for _, c := range append(goes, own[1:n]...) {
		what := int64(kindSteps)
		if slices.ContainsFunc(needed, func(b checkpoint) bool { return b.id == c.id }) {
			if c.step < own[0].step {
				continue // its inputs are gone
			}
			what = kindStepInputs
		}
		if last := len(s.deletes) - 1; c.step > own[0].step && before == c.step-1 && s.deletes[last].kind == what { // a neighbour in one branch
			s.deletes[last].row = c.id
		} else {
			s.deletes = append(s.deletes, pendingDelete{run: s.run, kind: what, row: c.id, low: c.step - 1})
		}
		before = c.step
	}
	s.to = first.step
	return nil
}

// apply does it, unless the run was rewound or removed since it was read.
func (s *prunePlan) apply(ctx context.Context, tx *sqlite.Tx) error {
	n, _, err := tx.Exec(ctx, "UPDATE run SET oldest = ? WHERE id = ? AND oldest = ? AND live = ?", s.to, s.run, s.oldest, s.live)
	if err != nil || n == 0 {
		return err
	}
	for _, a := range s.truncate {
		if err := a.apply(ctx, tx); err != nil {
			return fmt.Errorf("cut back branch %d: %w", a.branch, err)
		}
	}
	for _, t := range s.deletes {
		if err := t.queue(ctx, tx); err != nil {
			return err
		}
	}
	return nil
}

// checkpoint is where a row of that table stands.
type checkpoint struct{ id, step, lsn int64 }

// ownStepsQuery lists steps ?2 to ?3 of branch ?1, found like records by recordsQuery.
const ownStepsQuery = `WITH RECURSIVE walk (id, prev_id, step, lsn) AS (
	SELECT id, prev_id, step, lsn FROM checkpoint WHERE branch = ?1 AND id = COALESCE((SELECT id FROM checkpoint WHERE branch = ?1 AND step = ` + nextIndexed + ` AND step % 16 = 0),
		(SELECT head_id FROM branch WHERE id = ?1 AND head_step < ` + nextIndexed + `))
	UNION ALL SELECT c.id, c.prev_id, c.step, c.lsn FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE w.step > ?2)
	SELECT id, step, lsn FROM walk WHERE step >= ?2 AND step <= ?3 ORDER BY step`

func ownSteps(ctx context.Context, from sqlite.Querier, branch, first, last int64) (list []checkpoint, err error) {
	err = sqlite.EachRow(ctx, from, "list old steps", ownStepsQuery, []any{branch, first, last}, func(rows *sql.Rows) error {
		var c checkpoint
		err := rows.Scan(&c.id, &c.step, &c.lsn)
		list = append(list, c)
		return err
	})
	return list, err
}

// stateBases lists what the state of a checkpoint is stored upon, itself first.
func stateBases(ctx context.Context, from sqlite.Querier, id int64) (list []checkpoint, err error) {
	err = sqlite.EachRow(ctx, from, "follow a stored state", history.WithBases+"SELECT id, step FROM checkpoint WHERE id IN (SELECT id FROM base) ORDER BY id DESC", []any{id}, func(rows *sql.Rows) error {
		var c checkpoint
		err := rows.Scan(&c.id, &c.step)
		list = append(list, c)
		return err
	})
	return list, err
}

// abandonedQuery lists the branches that rewinds took back to steps ?3 to ?4 - 1 of branch ?1, whose place in the lineage ends with step ?5, where
// branch ?2 goes on; with their own branches, these first, and with the rest of ?1 if all of it goes. Cut back ones are left out.
const abandonedQuery = `WITH RECURSIVE off (id, keep) AS (
	SELECT id, fork_step FROM branch WHERE parent = ?1 AND id <> ?2 AND fork_step >= ?3 AND (fork_step < ?4 OR ?4 > ?5)
	UNION ALL SELECT b.id, b.fork_step FROM off o JOIN branch b ON b.parent = o.id)
	SELECT b.id, o.keep FROM (SELECT id, keep FROM off UNION ALL SELECT ?1, ?5 WHERE ?4 > ?5) o JOIN branch b ON b.id = o.id
	WHERE b.head_step > o.keep OR b.head_lsn > max(b.shipped, b.exportable) ORDER BY b.gen DESC LIMIT 8`

// apply ends a branch with the last step that stays and with its last record that was shipped. The rest becomes remains.
func (a truncation) apply(ctx context.Context, tx *sqlite.Tx) error {
	var run, step, lsn, end, head, tail int64
	err := tx.Get(ctx, "SELECT run, head_step, head_lsn, max(shipped, exportable), head_id, tail_id FROM branch WHERE id = ?", []any{a.branch}, &run, &step, &lsn, &end, &head, &tail)
	if err != nil {
		return err
	}
	if lsn > end {
		// What stays is found from the new tail: the mark above it goes too.
		var before, event int64
		err := tx.Get(ctx, `WITH RECURSIVE walk (id, prev_id, lsn) AS (
			SELECT id, prev_id, lsn FROM outbox WHERE id = COALESCE((SELECT id FROM outbox WHERE branch = ?1 AND lsn = `+nextIndexed+` AND lsn % 16 = 0), ?2)
			UNION ALL SELECT o.id, o.prev_id, o.lsn FROM walk w JOIN outbox o ON o.id = w.prev_id WHERE w.lsn > ?3)
			SELECT COALESCE(o.prev_id, 0), o.prevlsn FROM walk w JOIN outbox o ON o.id = w.id WHERE w.lsn = ?3`, []any{a.branch, tail, end + 1}, &before, &event)
		if err != nil {
			return fmt.Errorf("find record %d: %w", end+1, err)
		}
		if err := (pendingDelete{run: run, kind: kindRecords, row: tail, low: end}).queue(ctx, tx); err != nil {
			return err
		}
		_, _, err = tx.Exec(ctx, `UPDATE branch SET tail_id = ?, event_lsn = ?, head_lsn = ?, head_bytes = iif(shipped > exportable, shipped_bytes, export_bytes) WHERE id = ?`,
			before, event, end, a.branch)
		if err != nil {
			return err
		}
	}
	if step > a.keep {
		var before int64
		err := tx.Get(ctx, `WITH RECURSIVE walk (id, prev_id, step) AS (
			SELECT id, prev_id, step FROM checkpoint WHERE id = COALESCE((SELECT id FROM checkpoint WHERE branch = ?1 AND step = `+nextIndexed+` AND step % 16 = 0), ?2)
			UNION ALL SELECT c.id, c.prev_id, c.step FROM walk w JOIN checkpoint c ON c.id = w.prev_id WHERE w.step > ?3)
			SELECT COALESCE(prev_id, 0) FROM walk WHERE step = ?3`, []any{a.branch, head, a.keep + 1}, &before)
		if err != nil {
			return fmt.Errorf("find step %d: %w", a.keep+1, err)
		}
		if err := (pendingDelete{run: run, kind: kindAbandonedSteps, row: head, low: a.keep}).queue(ctx, tx); err != nil {
			return err
		}
		if _, _, err := tx.Exec(ctx, "UPDATE branch SET head_id = ?, head_step = ? WHERE id = ?", before, a.keep, a.branch); err != nil {
			return err
		}
	}
	return nil
}
