package fold

import (
	"context"
	"database/sql"
	"slices"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

// A node that expires runs keeps nothing of them, so its heads cannot list them. Two statements in the heads take their
// place:
//
//   - Heads.Expired is the greatest ID of an expired branch. A node's branch IDs ascend, so a branch up to that ID was
//     opened before any backup that has this value, and a restore has not discarded it.
//   - Heads.Gone says which branches the node no longer has. Retention may forget those; see retention_forget.go.

// keepExpired treats the expired branches of a run as if the complete heads of a restored node had listed them. A
// branch that is already undone stays so: Heads.Expired passes the branches that a restore has discarded once later
// runs expire.
func (r *runVisibility) keepExpired(ctx context.Context, tx *sqlite.Tx, listing *headsListing) (kept bool, err error) {
	for _, b := range r.branches {
		mayHaveExpired := b.owner == listing.owner && b.ulid <= listing.expired
		mayBeDiscarded := !b.surviving && b.epoch < b.latest
		if !mayBeDiscarded || !mayHaveExpired || b.stored.undone == 0 {
			continue
		}

		_, _, err := tx.Exec(ctx, "UPDATE branch SET kept_epoch = ?, heads_seq = 0 WHERE id = ?", b.latest, b.branch)
		if err != nil {
			return false, err
		}
		kept = true
	}

	if kept { // a run that a restore had ended was not checked for gaps
		err = queueGapCheck(ctx, tx, r.id)
	}
	return kept, err
}

// markGone notes when the fold learned that the node no longer has some branches. It ignores heads from before a
// restore, which may have brought those branches back.
func markGone(ctx context.Context, tx *sqlite.Tx, node int64, where record.Topic, h *control.Heads) error {
	if h.Gone == nil {
		return nil
	}

	var gone []int64
	err := sqlite.EachRow(ctx, tx, "list expired branches", `
		SELECT b.id, b.ulid, r.name
		FROM epoch e
		CROSS JOIN branch b
		CROSS JOIN run r ON r.id = b.run
		WHERE e.node = ?1
			AND e.db = ?2
			AND e.epoch = ?3
			AND e.latest = ?3
			AND b.db = ?2
			AND b.ulid > ?4
			AND b.ulid <= ?5
			AND b.gone_us IS NULL
			AND +r.node = ?1
			AND +r.tenant = ?6`,
		[]any{node, h.DB, h.Epoch, h.Gone.After, h.Gone.Upto, where.Tenant},
		func(rows *sql.Rows) error {
			var id int64
			var ulid, run string
			err := rows.Scan(&id, &ulid, &run)
			if record.Partition(where.Tenant, run) == where.Part && !slices.Contains(h.Gone.Except, ulid) {
				gone = append(gone, id)
			}
			return err
		})
	if err != nil {
		return err
	}

	for _, id := range gone {
		if _, _, err := tx.Exec(ctx, "UPDATE branch SET gone_us = ? WHERE id = ?", tx.SteadyUS, id); err != nil {
			return err
		}
	}
	return nil
}
