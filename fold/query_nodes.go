package fold

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

// NodeInfo is what the fold knows about a node, and how far it is behind that node.
type NodeInfo struct {
	Node string
	// Status is "online", "offline", or "silent" for a node that is announced as online but does not answer probes. It
	// is "unknown" unless the fold is subscribed and has received the node's state on its current connection.
	Status    string
	Announced string // "online" or "offline", as the fold last received it; empty if there is no such state
	// LastSeen is when a live message from the node arrived, or when the node committed its newest event if that is
	// later. Retained states, wills and redelivered events do not count. It is zero if there is no such time.
	LastSeen time.Time
	// Delay is the time from the commit of the last stored event to its arrival. It includes the difference between the
	// two clocks, so it can be negative. It is nil if no event has been measured.
	Delay *time.Duration

	Unconfirmed    int64 // shipments that the node has announced, and that the last report of its heads does not cover
	IncompleteRuns int64 // runs with RunInfo.Missing, in the tenants and partitions that the fold consumes
	Parked         int64 // the sum of their RunInfo.Parked
}

// Nodes returns up to limit nodes whose names sort after the given one. subscribed reports whether a fold is running on
// the database and is connected to its broker. That fold may be another process.
func (f *Fold) Nodes(ctx context.Context, after string, limit int) (list []NodeInfo, subscribed bool, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		if err := tx.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM subscribed)").Scan(&subscribed); err != nil {
			return err
		}
		if subscribed {
			_, subscribed, err = sqlite.LockHolder(f.store.Path(), ".fold")
			if err != nil {
				return err
			}
		}

		list, err = readNodes(ctx, tx, subscribed, after, max(limit, 1))
		if err != nil || len(list) == 0 {
			return err
		}
		return countIncomplete(ctx, tx, list)
	})
	if err != nil {
		return nil, false, fmt.Errorf("list nodes: %w", err)
	}
	return list, subscribed, nil
}

func readNodes(ctx context.Context, tx *sql.Tx, subscribed bool, after string, limit int) (list []NodeInfo, err error) {
	// Table cursor has the heads that arrived before the file had table presence.
	err = sqlite.EachRow(ctx, txQuerier{tx}, "read their presence", `
		SELECT
			n.name,
			coalesce(p.announced, ''),
			coalesce(p.fresh, 0),
			p.seen_us,
			p.delay_us,
			coalesce(max(0, p.ship_seq - max(p.heads_seq, coalesce(c.seq, 0))), 0),
			EXISTS (SELECT 1 FROM alarm a WHERE a.node = n.name AND a.kind = 'silent')
		FROM node n
		LEFT JOIN presence p ON p.node = n.name
		LEFT JOIN (SELECT node, db, epoch, max(seq) AS seq FROM cursor GROUP BY node, db, epoch) c ON c.node = n.id
			AND c.db = p.db
			AND c.epoch = p.epoch
		WHERE n.name > ?
		ORDER BY n.name
		LIMIT ?`,
		[]any{after, limit},
		func(rows *sql.Rows) error {
			var n NodeInfo
			var fresh, silent bool
			var delayUS sql.NullInt64
			err := rows.Scan(&n.Node, &n.Announced, &fresh, (*storedTime)(&n.LastSeen),
				&delayUS, &n.Unconfirmed, &silent)
			if delayUS.Valid {
				n.Delay = new(time.UnixMicro(delayUS.Int64).Sub(time.UnixMicro(0))) // Sub does not overflow
			}

			n.Status = n.Announced
			switch {
			case !subscribed || !fresh || n.Announced == "":
				n.Status = "unknown"
			case silent && n.Announced == "online":
				n.Status = "silent"
			}

			list = append(list, n)
			return err
		})
	return list, err
}

// countIncomplete sets IncompleteRuns and Parked in a page of nodes. Only a run that is queued for a gap check can lack
// events.
func countIncomplete(ctx context.Context, tx *sql.Tx, page []NodeInfo) error {
	queued, err := listQueuedInScope(ctx, tx)
	if err != nil {
		return err
	}

	byName := make(map[string]*NodeInfo, len(page))
	for i := range page {
		byName[page[i].Node] = &page[i]
	}

	for _, d := range queued {
		if n := byName[d.node]; n != nil {
			missing, parked, err := examineRun(ctx, tx, d.run)
			if err != nil {
				return fmt.Errorf("check run %s of tenant %s for gaps: %w", d.name, d.tenant, err)
			}
			n.IncompleteRuns += bit(missing)
			n.Parked += parked
		}
	}
	return nil
}

// listQueuedInScope returns the runs that are queued for a gap check, in the tenants and partitions that the fold
// consumes.
func listQueuedInScope(ctx context.Context, tx *sql.Tx) ([]gapCheck, error) {
	own, err := readScope(ctx, tx)
	if err != nil {
		return nil, err
	}
	return (&completeness{scope: own}).listQueued(ctx, tx)
}

// NodeNames returns up to limit names of nodes that start with prefix, in ascending order.
func (f *Fold) NodeNames(ctx context.Context, prefix string, limit int) ([]string, error) {
	return f.names(ctx, "list nodes", "SELECT name FROM node WHERE name >= ? AND name < ? ORDER BY name LIMIT ?",
		prefix, prefix+"\U0010ffff", limit)
}
