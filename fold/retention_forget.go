package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// The rows of a branch outlive its pruned events, so that those are not requested or appended again, and so that a
// rewind can retract them. Neither can happen once the run has expired on its node, unless a restore brings it back.
// Retention therefore forgets a history when all its events are pruned, and the node has not had it for the whole
// retention period.

// forgetBatch is the number of branches that one transaction of forget examines.
const forgetBatch = 256

// forget deletes the histories that have no events left, and that were gone from their node at steadyUS.
func (f *Fold) forget(ctx context.Context, steadyUS int64) error {
	for afterUS, afterID, more := int64(math.MinInt64), int64(0), true; more; {
		var runs []int64
		err := sqlite.EachRow(ctx, f.store, "list expired branches", `
			SELECT run, gone_us, id
			FROM branch
			WHERE (gone_us, id) > (?1, ?2) AND gone_us <= ?3
			ORDER BY gone_us, id
			LIMIT ?4`,
			[]any{afterUS, afterID, steadyUS, forgetBatch},
			func(rows *sql.Rows) error {
				runs = append(runs, 0)
				return rows.Scan(&runs[len(runs)-1], &afterUS, &afterID)
			})
		if err != nil {
			return err
		}
		if len(runs) == 0 {
			return nil
		}

		more = len(runs) == forgetBatch
		if err := f.forgetRuns(ctx, slices.Compact(runs), steadyUS); err != nil {
			return fmt.Errorf("forget expired runs: %w", err)
		}
	}
	return nil
}

func (f *Fold) forgetRuns(ctx context.Context, runs []int64, steadyUS int64) error {
	// Skip the runs that must stay, so that they alone cause no write.
	err := f.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		for ; len(runs) > 0; runs = runs[1:] {
			branches, err := forgettable(ctx, tx, runs[0], steadyUS)
			if err != nil {
				return err
			}
			if len(branches) > 0 {
				return nil
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(runs) == 0 {
		return nil
	}

	return f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, run := range runs {
			branches, err := forgettable(ctx, tx, run, steadyUS)
			if err != nil {
				return err
			}
			if len(branches) == 0 {
				continue
			}

			if err := deleteBranches(ctx, tx, run, branches); err != nil {
				return err
			}
		}

		_, _, err := tx.Exec(ctx, "UPDATE feed SET version = version + 1, forgets = forgets + 1 WHERE id = 1")
		return err
	})
}

// forgettable returns the branches of a run that can be deleted. Related branches go together, because a parent would
// become live again without its child. A run stays while it may lack events, has a loss that is not accepted, or waits
// for the outcome of a restore.
func forgettable(ctx context.Context, tx sqlite.Querier, run, steadyUS int64) (list []int64, err error) {
	var node int64
	var tenant, name string
	err = sqlite.GetRow(ctx, tx, "SELECT node, tenant, name FROM run WHERE id = ?", []any{run}, &node, &tenant, &name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var staying []int64
	relatives := map[int64][]int64{}
	// A branch with epoch 0 was only named as a parent.
	err = sqlite.EachRow(ctx, tx, "list branches", `
		SELECT
			b.id,
			coalesce(b.parent, b.id),
			NOT coalesce(b.gone_us <= ?2, b.epoch = 0)
				OR EXISTS (SELECT 1 FROM loss l WHERE l.branch = b.id)
				OR EXISTS (SELECT 1 FROM record r WHERE r.branch = b.id AND r.shown = 1)
				OR EXISTS (SELECT 1 FROM record r WHERE r.branch = b.id AND r.shown = 0)
				OR EXISTS (
					SELECT 1
					FROM change c
					WHERE c.branch = b.id AND +c.seq > (SELECT swept_seq FROM feed WHERE id = 1)
				)
		FROM branch b
		WHERE b.run = ?1
			AND NOT EXISTS (SELECT 1 FROM doubt WHERE run = ?1)
			AND NOT EXISTS (SELECT 1 FROM undecided WHERE node = ?3 AND tenant = ?4 AND part = ?5 AND run = ?1)`,
		[]any{run, steadyUS, node, tenant, record.Partition(tenant, name)}, func(rows *sql.Rows) error {
			var id, parent int64
			var stays bool
			if err := rows.Scan(&id, &parent, &stays); err != nil {
				return err
			}

			list = append(list, id)
			relatives[id], relatives[parent] = append(relatives[id], parent), append(relatives[parent], id)
			if stays {
				staying = append(staying, id)
			}
			return nil
		})

	for i := 0; i < len(staying); i++ {
		staying = append(staying, relatives[staying[i]]...)
		delete(relatives, staying[i])
	}
	return slices.DeleteFunc(list, func(id int64) bool { return relatives[id] == nil }), err
}

// deleteBranches deletes branches without events, and their run if it has no others. A cursor of the change feed that
// precedes one of their retractions expires.
func deleteBranches(ctx context.Context, tx *sqlite.Tx, run int64, branches []int64) error {
	if err := storeLastForgotten(ctx, tx, run, branches); err != nil {
		return err
	}

	for _, branch := range branches {
		for _, query := range []string{
			`UPDATE feed
			SET (start_seq, start_us) = (
				SELECT seq, steady_us
				FROM change
				WHERE branch = ?1
				ORDER BY seq DESC
				LIMIT 1
			)
			WHERE id = 1 AND start_seq < (SELECT max(seq) FROM change WHERE branch = ?1)`,
			`UPDATE feed
			SET forgotten = forgotten + (SELECT coalesce(sum(events), 0) FROM pruned WHERE branch = ?)
			WHERE id = 1`,
			"DELETE FROM change WHERE branch = ?",
			"DELETE FROM pruned WHERE branch = ?",
			"DELETE FROM wait WHERE branch = ?",
			"DELETE FROM visible WHERE branch = ?",
			"DELETE FROM hole WHERE branch = ?",
			"DELETE FROM excused WHERE branch = ?",
			"DELETE FROM vain WHERE branch = ?",
			"DELETE FROM confirmed WHERE branch = ?",
			"UPDATE branch SET parent = NULL WHERE parent = ?", // its children are deleted too
			"DELETE FROM branch WHERE id = ?",
		} {
			if _, _, err := tx.Exec(ctx, query, branch); err != nil {
				return err
			}
		}
	}

	_, _, err := tx.Exec(ctx, "DELETE FROM run WHERE id = ?1 AND NOT EXISTS (SELECT 1 FROM branch WHERE run = ?1)", run)
	return err
}
