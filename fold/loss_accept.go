package fold

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// ErrUnknownNode means that the fold has never heard of a node.
var ErrUnknownNode = errors.New("the fold knows no such node")

// Accepted is the result of Accept. Its JSON form is the output of `postrider fold accept -o json`.
type Accepted struct {
	Gaps        int64 `json:"gaps"`
	Undelivered int64 `json:"undelivered"`
	Silent      bool  `json:"silent"`
	Lost        int64 `json:"lost,omitempty"` // see Verification.Lost
}

// lostRange is the events lo to hi, inclusive, of a branch.
type lostRange struct{ run, branch, lo, hi int64 }

// Accept accepts the loss of a node's events that are missing now in the fold's tenants and partitions. Its gaps and
// undelivered events become holes, so the fold stops requesting them and shows the events after them. If the node is
// silent, that is no longer reported until the node ships more. Nor are the events that it has already deleted.
// A Subscriber may be running.
func (f *Fold) Accept(ctx context.Context, node string) (Accepted, error) {
	a, err := f.acceptLosses(ctx, node)
	if err != nil {
		return Accepted{}, fmt.Errorf("accept the missing events of node %s: %w", node, err)
	}
	return a, nil
}

func (f *Fold) acceptLosses(ctx context.Context, node string) (Accepted, error) {
	var gaps, undelivered []lostRange
	err := f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		gaps, undelivered, err = listLosses(ctx, tx, node)
		return err
	})
	if err != nil {
		return Accepted{}, err
	}

	return idempotency.Write(ctx, f.store, func(ctx context.Context, tx *sqlite.Tx) (Accepted, error) {
		if err := f.storeLosses(ctx, tx, slices.Concat(gaps, undelivered)); err != nil {
			return Accepted{}, err
		}

		lost, err := acceptHoles(ctx, tx, node)
		if err != nil {
			return Accepted{}, err
		}

		alarms, _, err := tx.Exec(ctx,
			"UPDATE alarm SET accepted = 1 WHERE node = ? AND kind = 'silent' AND accepted = 0", node)
		return Accepted{
			Gaps:        int64(len(gaps)),
			Undelivered: int64(len(undelivered)),
			Silent:      alarms > 0,
			Lost:        lost,
		}, err
	})
}

// listLosses returns the gaps and the undelivered events of a node.
func listLosses(ctx context.Context, tx *sql.Tx, node string) (gaps, undelivered []lostRange, err error) {
	var id int64
	err = tx.QueryRowContext(ctx, "SELECT id FROM node WHERE name = ?", node).Scan(&id)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil, ErrUnknownNode
	}
	if err != nil {
		return nil, nil, err
	}

	s, err := readScope(ctx, tx)
	if err != nil {
		return nil, nil, err
	}

	gaps, err = listGapRanges(ctx, tx, s, id)
	if err != nil {
		return nil, nil, err
	}

	marked, err := listUndelivered(ctx, tx, s)
	for _, e := range marked {
		if e.node == node {
			undelivered = append(undelivered, lostRange{e.run, e.branch, e.lsn, e.lsn})
		}
	}
	return gaps, undelivered, err
}

// storeLosses records the ranges as holes, and adds the events that become visible to the feed.
func (f *Fold) storeLosses(ctx context.Context, tx *sqlite.Tx, lost []lostRange) error {
	feed, err := f.beginFeed(ctx, tx)
	if err != nil {
		return err
	}

	for _, r := range lost {
		if err := r.store(ctx, tx); err != nil {
			return err
		}
		feed.touch(r.run)
	}

	return feed.finish(ctx, tx)
}

// listGapRanges returns, for each gap of a node, the range that closes it.
func listGapRanges(ctx context.Context, tx *sql.Tx, s scope, node int64) (list []lostRange, err error) {
	err = sqlite.EachRow(ctx, tx, "list gaps", `
		WITH g AS MATERIALIZED (SELECT run, head, after, missing FROM gap)
		SELECT DISTINCT
			r.tenant,
			r.name,
			r.id,
			c.branch,
			min(g.missing, 1 + max(
				g.after,
				c.lo,
				coalesce((SELECT max(hi) FROM pruned WHERE branch = c.branch AND hi < g.missing), 0))),
			g.missing
		FROM g
		JOIN run r ON r.id = g.run
		JOIN lineage c ON c.head = g.head AND g.missing > c.lo AND g.missing <= c.hi
		WHERE r.node = ?`,
		[]any{node}, func(rows *sql.Rows) error {
			var tenant, run string
			var r lostRange
			if err := rows.Scan(&tenant, &run, &r.run, &r.branch, &r.lo, &r.hi); err != nil {
				return err
			}

			if s.hasRun(tenant, run) {
				list = append(list, r)
			}
			return nil
		})
	return list, err
}

// store records the range as a hole.
func (r lostRange) store(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, "INSERT INTO hole (branch, lo, hi, at_us) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING",
		r.branch, r.lo, r.hi, tx.NowUS)
	if err != nil {
		return err
	}

	// Generation 1 is always a root, so it can be shown without its first event.
	_, _, err = tx.Exec(ctx, "UPDATE branch SET known = 1 WHERE id = ? AND gen = 1", r.branch)
	if err != nil {
		return err
	}

	return queueGapCheck(ctx, tx, r.run)
}
