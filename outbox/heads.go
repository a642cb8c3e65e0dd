package outbox

import (
	"context"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	maxHeads   = 256    // branches per answer, at about 200 bytes each
	maxIdleLag = 10_000 // shipments that an idle partition's cursor may lag before it gets an answer with only a new Seq
)

// headsQuery includes the branches of removed runs. Such a branch is not live if a later run has the same name.
const headsQuery = `SELECT b.id, b.ulid, b.gen, b.epoch, COALESCE(p.ulid, ''), b.fork_lsn, r.live = b.id, b.event_lsn,
	min(b.shipped, b.exportable), b.head_lsn, b.ship_seq AS seq, r.name, b.requeue_seq
	FROM branch b JOIN run r ON r.id = b.run LEFT JOIN branch p ON p.id = b.parent
	WHERE b.tenant = ?1 AND b.ship_seq > 0 AND b.ship_seq > ?2
	UNION ALL SELECT 0, g.ulid, g.gen, g.epoch, g.parent, g.fork_lsn, g.event_lsn > 0 AND r.id IS NULL, g.event_lsn, 0, 0, g.ship_seq, g.run_name, 0
	FROM removed_branch g LEFT JOIN run r ON r.tenant = g.tenant AND r.name = g.run_name WHERE g.tenant = ?1 AND g.ship_seq > ?2
	ORDER BY seq`

// Heads reports how far the branches in one partition of a tenant were shipped. It lists the branches whose last shipment
// is after the consumer's cursor, oldest shipment first. The zero cursor, or a cursor from another epoch or database,
// starts at the beginning. Heads never reports a record that is still pending.
//
// If more is true, call Heads again with a cursor at h.Seq. h is nil if there is nothing to report.
func (o *Outbox) Heads(ctx context.Context, tenant string, part int, after record.Cursor) (h *record.Heads, more bool, err error) {
	h = &record.Heads{Node: o.node}
	if h.DB, err = o.DB(ctx); err != nil {
		return nil, false, err
	}
	// Read the last shipment number first. The answer may then include later shipments, but cannot miss an earlier one.
	if err := o.store.Get(ctx, "SELECT epoch, ("+lastShipmentQuery+") FROM meta WHERE id = 1", nil, &h.Epoch, &h.Seq); err != nil {
		return nil, false, fmt.Errorf("read last shipment number: %w", err)
	}
	known := (after.DB == "" || after.DB == h.DB) && after.Epoch == h.Epoch && after.Seq <= h.Seq
	if known {
		h.After = after.Seq
	}
	rows, err := o.store.Query(ctx, headsQuery, tenant, h.After)
	if err != nil {
		return nil, false, fmt.Errorf("list shipped branches of tenant %s: %w", tenant, err)
	}
	defer rows.Close()
	type place struct{ branch, upto, head int64 }
	var behind map[int]place // by index in h.Runs: branches whose last shipped event may not be their last event
	last, found := int64(0), false
	for rows.Next() {
		var b record.Head
		var p place
		var seq int64
		if err := rows.Scan(&p.branch, &b.Branch, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &b.Live, &b.EventLSN, &p.upto, &p.head, &seq, &b.Run, &b.RequeueSeq); err != nil {
			return nil, false, fmt.Errorf("list shipped branches of tenant %s: %w", tenant, err)
		}
		if len(h.Runs) >= maxHeads && seq != last {
			h.Seq, more = last, true
			break
		}
		last, found = seq, true
		if record.Partition(tenant, b.Run) != part {
			continue
		}
		if p.upto < p.head {
			if behind == nil {
				behind = map[int]place{}
			}
			behind[len(h.Runs)] = p
		}
		h.Runs = append(h.Runs, b)
	}
	if err := errors.Join(rows.Err(), rows.Close()); err != nil {
		return nil, false, fmt.Errorf("list shipped branches of tenant %s: %w", tenant, err)
	}
	if !found && !known || len(h.Runs) == 0 && known && h.Seq < h.After+maxIdleLag {
		return nil, false, nil
	}
	for i, p := range behind {
		if h.Runs[i].EventLSN, err = o.lastEvent(ctx, p.branch, p.upto); err != nil {
			return nil, false, err
		}
	}
	return h, more, nil
}

// lastEvent returns the LSN of the last event at or before upto, which is the prevlsn of the following record. If that record
// is damaged, the record at upto gives the answer. lastEvent returns 0 if both are deleted or damaged.
func (o *Outbox) lastEvent(ctx context.Context, branch, upto int64) (int64, error) {
	v := verifier{store: o.store}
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
