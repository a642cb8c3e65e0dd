package history

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
	"postrider/outbox"
)

// After a rollback, a branch's unshipped LSNs may be keys under which the lost history shipped other records. Nothing
// in the database shows where the rollback happened, so Rekey keeps only the keys that are certain to be safe:
//
//   - the keys of shipped records;
//   - the rest of a step that is partly shipped, because a step commits as a whole;
//   - the records that a branch was opened with, because they were committed together with its ULID.
//
// It cuts the lineage before the first other record, and inserts a new branch there:
//
//	before   A: 1 2 3 | 4 5 6               LSNs 1 to 3 are shipped
//	                      └─ B: 6 7         a rewind to LSN 5
//
//	after    A: 1 2 3
//	                └─ R: 4 5 6 7 8         4 and 5 are the opening records; 6 to 8 were A's 4 to 6
//	                            └─ C: 8 9   replaces B
//
// The rest of the cut branch moves to the new branch, with its steps. All later branches of the run descend from that
// rest, because a rewind to an earlier step would have withheld it. None of them has shipped a record. Each is replaced
// by a new branch with the same steps, because its postrider.branch.opened names its parent and fork LSN. The history
// thus keeps its shape, including abandoned steps. Checkpoints keep their row IDs and step numbers.
//
// Retention may have pruned the steps of pending records. The timers, commands and calls of such steps move too. A pruned
// checkpoint that still exists, as a base or a pending delete, keeps its old branch together with its inputs, because it
// is found only by its row ID.

// Rekey is like ForkAll, but forks each run before its first unshipped record whose key may have been used already. It
// returns the number of pending records that got a new key. If ctx ends, it fails.
func Rekey(ctx context.Context, tx *sqlite.Tx, reason string, first ...record.Record) (moved int64, err error) {
	err = eachLiveBranch(ctx, tx, func(live *branchRow) error {
		n, err := rekeyRun(ctx, tx, live, reason, first)
		moved += n
		return err
	})
	return moved, err
}

func rekeyRun(
	ctx context.Context, tx *sqlite.Tx, live *branchRow, reason string, first []record.Record,
) (moved int64, err error) {
	split, lsn, err := findCut(ctx, tx, live.run)
	if err != nil {
		return 0, err
	}
	if split == nil {
		return 0, forkAtHead(ctx, tx, live, reason, first)
	}

	c := cut{lsn: lsn, shift: int64(1 + len(first)), replaced: map[int64]int64{}}
	if err := tx.Get(ctx, "SELECT oldest FROM run WHERE id = ?", []any{live.run}, &c.oldest); err != nil {
		return 0, fmt.Errorf("read the oldest step: %w", err)
	}
	if err := c.split(ctx, tx, split, reason, first); err != nil {
		return 0, err
	}

	moved = split.exportable - lsn
	for b := split; b.gen < live.gen; moved += b.exportable - b.forkLSN {
		if b, err = readBranch(ctx, tx, "WHERE b.run = ? AND b.gen > ? ORDER BY b.gen", live.run, b.gen); err != nil {
			return 0, err
		}
		if err := c.replace(ctx, tx, b); err != nil {
			return 0, err
		}
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM branch WHERE run = ? AND gen > ? AND gen <= ?", live.run, split.gen, live.gen)
	if err != nil {
		return 0, fmt.Errorf("delete the replaced branches: %w", err)
	}
	return moved, nil
}

// findCut returns the oldest branch of a run that has a pending record with an unsafe key, and the LSN before that
// record. The branch is nil if there is none. Records that a shipped branch builds on were sent before it, so they keep
// their keys.
func findCut(ctx context.Context, tx *sqlite.Tx, run int64) (b *branchRow, lsn int64, err error) {
	var gen int64
	err = tx.Get(ctx, "SELECT COALESCE(max(gen), 0) FROM branch WHERE run = ? AND shipped > fork_lsn", []any{run}, &gen)
	if err != nil {
		return nil, 0, fmt.Errorf("find the last shipped branch: %w", err)
	}

	for ; ; gen = b.gen + 1 {
		b, err = readBranch(ctx, tx, "WHERE b.run = ? AND b.gen >= ? AND b.exportable > b.shipped ORDER BY b.gen",
			run, gen)
		if err != nil {
			return nil, 0, err
		}
		if b == nil {
			return nil, 0, nil
		}

		if lsn, err = lastSafeLSN(ctx, tx, b); err != nil {
			return b, lsn, err
		}
		if lsn < b.exportable {
			return b, lsn, nil
		}
	}
}

var stepEndQuery = "SELECT COALESCE(max(c.lsn), 0) FROM " + chain.Steps.At("?1", "?2")

// lastSafeLSN returns the LSN up to which a branch's keys cannot have been used for other records.
func lastSafeLSN(ctx context.Context, tx *sqlite.Tx, b *branchRow) (int64, error) {
	opening := b.forkLSN + 1
	second, err := outbox.RecordAt(ctx, tx, b.Branch, opening+1)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, err
	}
	if second.Kind == record.Event && second.Type == record.TypeNodeRestored {
		opening++
	}

	// If retention has deleted the last shipped record or its step, the cut may divide that step. The step then moves
	// with its other records.
	step, err := outbox.ShippedStep(ctx, tx, b.Branch)
	if err != nil {
		return 0, err
	}
	var stepEnd int64
	err = tx.Get(ctx, stepEndQuery, []any{b.Branch, step}, &stepEnd)
	if err != nil {
		return 0, fmt.Errorf("find step %d of branch %d: %w", step, b.Branch, err)
	}

	return max(b.shipped, opening, stepEnd), nil
}

// cut moves the part of one run's history that follows an LSN.
type cut struct {
	lsn      int64           // the last LSN that keeps its key
	shift    int64           // number of records inserted after lsn
	oldest   int64           // run.oldest
	replaced map[int64]int64 // new branch.id by old
}

// after returns the LSN that takes the place of an old LSN in the moved history. For an LSN up to the cut, that is the
// last inserted record.
func (c *cut) after(lsn int64) int64 { return max(lsn, c.lsn) + c.shift }

var lastKeptStepQuery = `SELECT c.step - 1, ` + chain.Steps.Previous() + `
	FROM ` + chain.Steps.Walk("?1", "c.lsn > ?3") + `
	WHERE c.branch = ?2 AND c.lsn > ?3
	ORDER BY c.step
	LIMIT 1`

// lastKeptStep returns the newest step of b that is known to end at or before the cut, and its checkpoint, which may be 0
// if the step is pruned. nextStep is the step of the record after the cut.
func (c *cut) lastKeptStep(
	ctx context.Context, tx *sqlite.Tx, b *branchRow, nextStep int64,
) (step, checkpoint int64, err error) {
	if nextStep < c.oldest {
		return max(b.forkStep, nextStep-1), 0, nil
	}

	step, checkpoint = b.headStep, b.headID
	err = tx.Get(ctx, lastKeptStepQuery, []any{b.headID, b.Branch, c.lsn}, &step, &checkpoint)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, 0, fmt.Errorf("find the step at LSN %d of branch %d: %w", c.lsn, b.Branch, err)
	}
	return step, checkpoint, nil
}

// split ends branch b at the cut, and moves the rest to a new child branch.
func (c *cut) split(ctx context.Context, tx *sqlite.Tx, b *branchRow, reason string, first []record.Record) error {
	next, err := outbox.RecordAt(ctx, tx, b.Branch, c.lsn+1)
	if err != nil {
		return err
	}
	step, checkpoint, err := c.lastKeptStep(ctx, tx, b, next.Step)
	if err != nil {
		return err
	}

	rest, err := c.move(ctx, tx, b, c.lsn, BranchStart{
		Parent:   b.Branch,
		Step:     step,
		LSN:      c.lsn,
		EventLSN: next.PrevLSN,
		Reason:   reason,
	}, first)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, `UPDATE branch SET
			head_step = ?2,
			head_id = ?3,
			head_lsn = ?4,
			event_lsn = ?5,
			tail_id = ?6,
			head_bytes = ?7,
			exportable = ?4,
			export_bytes = ?7
		WHERE id = ?1`,
		b.Branch, step, checkpoint, rest.LSN, rest.EventLSN, rest.TailID, rest.Bytes)
	if err != nil {
		return fmt.Errorf("end branch %d at %d: %w", b.Branch, c.lsn, err)
	}

	if b.shipped == c.lsn { // the failed deliveries were those of a record that has moved
		if err := outbox.ResetAttempts(ctx, tx, b.Branch); err != nil {
			return fmt.Errorf("end branch %d at %d: %w", b.Branch, c.lsn, err)
		}

		// The whole backlog has moved, and is no newer for that. TestRestoreKeepsTheBacklogFromBeforeBrokerOff.
		_, _, err := tx.Exec(ctx, "UPDATE branch SET backlog_id = (SELECT backlog_id FROM branch WHERE id = ?) WHERE id = ?",
			b.Branch, c.replaced[b.Branch])
		if err != nil {
			return fmt.Errorf("end branch %d at %d: %w", b.Branch, c.lsn, err)
		}
	}
	return nil
}

// replace moves a descendant of the cut branch to a new branch. It leaves b without records and steps.
func (c *cut) replace(ctx context.Context, tx *sqlite.Tx, b *branchRow) error {
	at := BranchStart{Parent: c.replaced[b.parent], Step: b.forkStep, LSN: c.after(b.forkLSN), Reason: b.reason}
	if at.Parent == 0 {
		return fmt.Errorf("branch %d does not descend from the records after %d", b.Branch, c.lsn)
	}

	reopen := c.reopen
	if b.LSN == b.forkLSN {
		reopen = c.reopenEmpty
	}
	if err := reopen(ctx, tx, b, at); err != nil {
		return fmt.Errorf("replace branch %d: %w", b.Branch, err)
	}

	_, _, err := tx.Exec(ctx, "UPDATE branch SET opened_us = (SELECT opened_us FROM branch WHERE id = ?) WHERE id = ?",
		b.Branch, c.replaced[b.Branch])
	if err != nil {
		return fmt.Errorf("replace branch %d: %w", b.Branch, err)
	}
	return nil
}

// reopen moves all of b to a new branch, except for its postrider.branch.opened, which it deletes.
func (c *cut) reopen(ctx context.Context, tx *sqlite.Tx, b *branchRow, at BranchStart) error {
	opened, err := outbox.RecordAt(ctx, tx, b.Branch, b.forkLSN+1)
	if err != nil {
		return err
	}

	at.EventLSN = c.after(opened.PrevLSN)
	rest, err := c.move(ctx, tx, b, b.forkLSN+1, at, nil)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM outbox WHERE id = ?", rest.TailID)
	return err
}

// reopenEmpty is reopen for an abandoned branch that retention has emptied. The new branch still shows that the commands
// and calls of b's steps were undone.
func (c *cut) reopenEmpty(ctx context.Context, tx *sqlite.Tx, b *branchRow, at BranchStart) error {
	at.Run = b.run
	at.Tenant = b.tenant
	at.EventLSN = c.after(b.EventLSN)
	head, err := OpenBranch(ctx, tx, at)
	if err != nil {
		return err
	}

	c.replaced[b.Branch] = head.Branch
	return c.moveSteps(ctx, tx, b, head.Branch, b.forkStep, 0)
}

// move opens a branch, and moves to it the records of b after lsn and the steps of b after the cut. It returns the head
// of the records that stay on b.
func (c *cut) move(
	ctx context.Context, tx *sqlite.Tx, b *branchRow, lsn int64, at BranchStart, first []record.Record,
) (rest outbox.Head, err error) {
	at.Run = b.run
	at.Tenant = b.tenant
	at.Checkpoint = b.headID
	opened, err := fork(ctx, tx, at, first)
	if err != nil {
		return outbox.Head{}, err
	}
	c.replaced[b.Branch] = opened.Branch

	rest, head, err := outbox.Move(ctx, tx, b.Head, lsn, opened)
	if err != nil {
		return outbox.Head{}, err
	}

	addedBytes := opened.Bytes - rest.Bytes
	_, _, err = tx.Exec(ctx, `UPDATE branch SET
			head_step = ?2,
			head_lsn = ?3,
			event_lsn = ?4,
			tail_id = ?5,
			head_bytes = ?6,
			exportable = ?7,
			export_bytes = (SELECT iif(exportable > fork_lsn, export_bytes + ?8, 0) FROM branch WHERE id = ?9)
		WHERE id = ?1`,
		head.Branch, b.headStep, head.LSN, head.EventLSN, head.TailID, head.Bytes, c.after(b.exportable), addedBytes,
		b.Branch)
	if err != nil {
		return outbox.Head{}, fmt.Errorf("move the steps of branch %d: %w", b.Branch, err)
	}

	if err := c.moveSteps(ctx, tx, b, head.Branch, at.Step, addedBytes); err != nil {
		return outbox.Head{}, fmt.Errorf("move the steps of branch %d: %w", b.Branch, err)
	}
	return rest, nil
}

// effectReferences give branch ?1 the effects of the steps after ?3 of branch ?2. Those rows can outlive their steps.
var effectReferences = []string{
	"UPDATE inbox SET created_branch = ?1 WHERE created_branch = ?2 AND created_step > ?3",
	"UPDATE outbox SET creator_branch = ?1 WHERE creator_branch = ?2 AND creator_step > ?3",
	"UPDATE call SET branch = ?1 WHERE run = (SELECT run FROM branch WHERE id = ?1) AND step > ?3 AND branch = ?2",
}

// moveSteps moves the steps of b after forkStep to the branch to, newest first.
func (c *cut) moveSteps(ctx context.Context, tx *sqlite.Tx, b *branchRow, to, forkStep, addedBytes int64) error {
	for _, query := range effectReferences {
		if _, _, err := tx.Exec(ctx, query, to, b.Branch, forkStep); err != nil {
			return err
		}
	}

	id, first := b.headID, max(forkStep+1, c.oldest)
	for step := b.headStep; step >= first; step-- {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		var prev, input, eventLSN int64
		err := tx.Get(ctx, `SELECT COALESCE(prev_id, 0), COALESCE(input, 0), event_lsn
			FROM checkpoint
			WHERE id = ? AND step = ?`,
			[]any{id, step}, &prev, &input, &eventLSN)
		if err != nil {
			return fmt.Errorf("read step %d: %w", step, err)
		}

		_, _, err = tx.Exec(ctx, `UPDATE checkpoint SET
				request_branch = COALESCE(request_branch, (SELECT ulid FROM branch WHERE id = checkpoint.branch)),
				branch = ?,
				lsn = lsn + ?,
				event_lsn = ?,
				bytes = bytes + ?,
				prev_id = iif(step > ?, prev_id, NULL)
			WHERE id = ?`,
			to, c.shift, c.after(eventLSN), addedBytes, first, id)
		if err != nil {
			return err
		}

		_, _, err = tx.Exec(ctx, `UPDATE inbox SET consumed_branch = ?
			WHERE id = ? AND consumed_branch = ? AND consumed_step = ?`,
			to, input, b.Branch, step)
		if err != nil {
			return err
		}
		_, _, err = tx.Exec(ctx, "UPDATE inbox SET cancelled_branch = ? WHERE cancelled_branch = ? AND cancelled_step = ?",
			to, b.Branch, step)
		if err != nil {
			return err
		}

		id = prev
	}
	return nil
}
