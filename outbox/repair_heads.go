package outbox

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

const (
	maxHeads = 128 // branches per page, at about 200 bytes each
	// maxIdleLag is the number of shipments that an idle partition's cursor may lag before it gets an answer with only
	// a new Seq.
	maxIdleLag = 10_000
)

// shippedQuery lists the run of each branch that was last shipped after ?2. The partition is not stored, so a page of
// heads passes over the branches of all partitions, and reads as little of them as possible. The bound ?2 must come
// first: SQLite starts the index scan at the first bound, and "> 0" only selects the partial index. See
// TestHeadsPageSeeksToItsCursor.
const shippedQuery = `SELECT b.ship_seq AS seq, r.name
	FROM branch b
	JOIN run r ON r.id = b.run
	WHERE b.tenant = ?1 AND b.ship_seq > ?2 AND b.ship_seq > 0
	UNION ALL
	SELECT ship_seq, run_name
	FROM removed_branch
	WHERE tenant = ?1 AND ship_seq > ?2
	ORDER BY seq`

// headsQuery reads the branches whose last shipments are in the JSON array ?2. It includes the branches of removed
// runs. Such a branch is not live if a later run has the same name.
const headsQuery = `SELECT
		b.id,
		b.ulid,
		b.gen,
		b.epoch,
		COALESCE(p.ulid, ''),
		b.fork_lsn,
		r.live = b.id,
		b.event_lsn,
		min(b.shipped, b.exportable),
		b.head_lsn,
		b.ship_seq AS seq,
		r.name,
		b.requeue_seq
	FROM branch b
	JOIN run r ON r.id = b.run
	LEFT JOIN branch p ON p.id = b.parent
	WHERE b.tenant = ?1 AND b.ship_seq IN (SELECT value FROM json_each(?2)) AND b.ship_seq > 0
	UNION ALL
	SELECT
		0,
		g.ulid,
		g.gen,
		g.epoch,
		g.parent,
		g.fork_lsn,
		g.event_lsn > 0 AND r.id IS NULL,
		g.event_lsn,
		0,
		0,
		g.ship_seq,
		g.run_name,
		0
	FROM removed_branch g
	LEFT JOIN run r ON r.tenant = g.tenant AND r.name = g.run_name
	WHERE g.tenant = ?1 AND g.ship_seq IN (SELECT value FROM json_each(?2))
	ORDER BY seq`

// Heads reports how far the branches in one partition of a tenant were shipped. It lists the branches whose last
// shipment is after the consumer's cursor, oldest shipment first. The zero cursor, or a cursor from another epoch or
// database, starts at the beginning. Heads never reports a record that is still pending. After a restore, it reports
// nothing from the beginning until each of the partition's restored branches has been shipped at least once.
//
// If more is true, call Heads again with a cursor at h.Seq. h is nil if there is nothing to report.
func (o *Outbox) Heads(
	ctx context.Context, tenant string, part int, after control.Cursor,
) (h *control.Heads, more bool, err error) {
	h = &control.Heads{Node: o.node}
	h.DB, err = o.DB(ctx)
	if err != nil {
		return nil, false, err
	}

	var behind map[int]headPlace
	var reply bool // there is something to report
	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		const query = "SELECT epoch, (" + lastShipmentQuery + "), expired_branch FROM meta WHERE id = 1"
		if err := tx.QueryRowContext(ctx, query).Scan(&h.Epoch, &h.Seq, &h.Expired); err != nil {
			return err
		}

		known := (after.DB == "" || after.DB == h.DB) && after.Epoch == h.Epoch && after.Seq <= h.Seq
		if known {
			h.After = after.Seq
		}
		if h.After == 0 {
			incomplete, err := hasUnlistedBranch(ctx, tx, tenant, part, h.Epoch)
			if err != nil {
				return err
			}
			if incomplete {
				return nil
			}
			// A consumer from before the restore must learn that its runs are gone, even if the tenant has none left.
			reply = !known && after.DB == h.DB
		}

		page, err := findHeadsPage(ctx, tx, tenant, part, h.After)
		if err != nil {
			return err
		}
		more = page.more
		if more {
			h.Seq = page.seqs[len(page.seqs)-1]
		}

		needsCursor := !known && page.tenantShipped
		cursorLags := known && h.Seq >= h.After+maxIdleLag
		reply = reply || len(page.seqs) > 0 || needsCursor || cursorLags

		if len(page.seqs) > 0 {
			h.Runs, behind, err = readHeads(ctx, tx, tenant, part, page.seqs)
			if err != nil {
				return err
			}
		}
		if reply {
			h.Gone, err = o.gone.next(ctx, tx, tenantPartition{tenant, part}, h)
		}
		return err
	})
	if err != nil {
		return nil, false, fmt.Errorf("list shipped branches of tenant %s: %w", tenant, err)
	}
	if !reply {
		return nil, false, nil
	}

	for i, p := range behind {
		h.Runs[i].EventLSN, err = o.lastEvent(ctx, p.branch, p.upto)
		if err != nil {
			return nil, false, err
		}
	}

	return h, more, nil
}

// headsPage selects the branches of one reply.
type headsPage struct {
	seqs          []int64 // the last shipment of each branch, ascending
	more          bool    // further branches of the partition follow
	tenantShipped bool    // a branch of any partition was shipped after the cursor
}

// findHeadsPage selects about maxHeads branches of a partition that were last shipped after the given shipment.
// Branches that share a shipment stay on one page.
func findHeadsPage(
	ctx context.Context, tx *sqlite.Snapshot, tenant string, part int, after int64,
) (page headsPage, err error) {
	err = eachShipped(ctx, tx, tenant, after, func(seq int64, partition int) bool {
		page.tenantShipped = true
		if partition != part {
			return true
		}

		if n := len(page.seqs); n >= maxHeads && seq != page.seqs[n-1] {
			page.more = true
			return false
		}
		page.seqs = append(page.seqs, seq)
		return true
	})
	return page, err
}

// hasUnlistedBranch reports whether a partition has a branch from before the given epoch that has pending records and
// was never shipped. The node may have shipped it after the backup. Heads would not list it, and a fold would conclude
// from them that the restore has discarded it.
func hasUnlistedBranch(ctx context.Context, tx *sqlite.Snapshot, tenant string, part int, epoch int64) (bool, error) {
	found := false
	err := sqlite.EachRow(ctx, tx, "list unshipped branches", `SELECT r.name
		FROM branch b
		JOIN run r ON r.id = b.run
		WHERE b.tenant = ? AND b.shipped < b.exportable AND b.ship_seq = 0 AND b.epoch < ?`,
		[]any{tenant, epoch}, func(rows *sql.Rows) error {
			var run string
			if err := rows.Scan(&run); err != nil {
				return err
			}
			if record.Partition(tenant, run) != part {
				return nil
			}
			found = true
			return sqlite.SkipRest
		})
	return found, err
}

// ShippedPartitions returns the partitions of a tenant in which a branch was shipped after the given ship sequence
// number.
func (o *Outbox) ShippedPartitions(ctx context.Context, tenant string, after int64) (parts []int, err error) {
	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) error {
		return eachShipped(ctx, tx, tenant, after, func(_ int64, part int) bool {
			if !slices.Contains(parts, part) {
				parts = append(parts, part)
			}
			return len(parts) < record.Partitions
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list shipped branches of tenant %s: %w", tenant, err)
	}
	return parts, nil
}

// eachShipped visits the branches whose last shipment is after the given one, oldest first, until visit returns false.
func eachShipped(
	ctx context.Context, tx *sqlite.Snapshot, tenant string, after int64, visit func(seq int64, part int) bool,
) error {
	var seq int64
	var run string
	return sqlite.EachRow(ctx, tx, "list shipped branches", shippedQuery, []any{tenant, after},
		func(rows *sql.Rows) error {
			if err := rows.Scan(&seq, &run); err != nil {
				return err
			}
			if visit(seq, record.Partition(tenant, run)) {
				return nil
			}
			return sqlite.SkipRest
		})
}

// headPlace is a branch and its last shipped LSN.
type headPlace struct{ branch, upto int64 }

// readHeads reads the heads with the given last shipments. behind lists, by index in heads, the branches whose last
// shipped event may not be their last event.
func readHeads(
	ctx context.Context, tx *sqlite.Snapshot, tenant string, part int, seqs []int64,
) (heads []control.Head, behind map[int]headPlace, err error) {
	list, err := json.Marshal(seqs)
	if err != nil {
		return nil, nil, err
	}

	behind = map[int]headPlace{}
	err = sqlite.EachRow(ctx, tx, "list heads", headsQuery, []any{tenant, string(list)}, func(rows *sql.Rows) error {
		var b control.Head
		var p headPlace
		var last int64
		err := rows.Scan(&p.branch, &b.Branch, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &b.Live, &b.EventLSN,
			&p.upto, &last, &b.ShipSeq, &b.Run, &b.RequeueSeq)
		if err != nil {
			return err
		}

		if record.Partition(tenant, b.Run) != part { // in an upgraded database, branches can share a shipment
			return nil
		}
		if p.upto < last {
			behind[len(heads)] = p
		}
		heads = append(heads, b)
		return nil
	})
	return heads, behind, err
}

// lastEvent returns the LSN of the last event at or before upto, which is the prevlsn of the following record. If that
// record is damaged, the record at upto gives the answer. lastEvent returns 0 if both are deleted or damaged.
func (o *Outbox) lastEvent(ctx context.Context, branch, upto int64) (int64, error) {
	v := verifier{from: o.store}
	stored, err := v.read(ctx, branch, upto, upto+1)
	if err == nil {
		return stored[0].PrevLSN, nil
	}

	if sqlite.IsDamage(err) {
		stored, err = v.read(ctx, branch, upto-1, upto)
	}
	switch {
	case sqlite.IsDamage(err):
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("find last event up to %d of branch %d: %w", upto, branch, err)
	case stored[0].Kind == record.Event:
		return upto, nil
	}

	return stored[0].PrevLSN, nil
}
