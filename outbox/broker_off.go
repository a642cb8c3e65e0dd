package outbox

import (
	"context"
	"fmt"
	"math"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// With --broker off, records are settled instead of published: events count as shipped, and commands and messages become
// dead letters. An earlier backlog was meant for a broker, so it stays pending. A branch has only one shipped mark, so the
// later records of those runs stay pending too.

// SetBrokerOff stores whether the node has no fleet. Call it before the node's first step. Turning the broker off forgets
// the known folds, because they can confirm nothing.
func (o *Outbox) SetBrokerOff(ctx context.Context, off bool) error {
	mode, err := setup.ReadUplinkMode(ctx, o.store)
	if err != nil {
		return err
	}
	if !off && !mode.Off {
		return nil
	}

	return o.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		if !off {
			return setup.UplinkMode{}.Save(ctx, tx)
		}
		if _, _, err := tx.Exec(ctx, "DELETE FROM fold"); err != nil {
			return err
		}
		if mode.Off {
			return nil
		}

		first := setup.UplinkMode{Off: true}
		if err := tx.Get(ctx, "SELECT "+lastRecordID, nil, &first.BacklogID); err != nil {
			return err
		}
		return first.Save(ctx, tx)
	})
}

// EarlierBacklog counts the runs with a backlog from before the broker was turned off, and those of them that have added
// records since.
func (o *Outbox) EarlierBacklog(ctx context.Context) (runs, growing int64, err error) {
	mode, err := setup.ReadUplinkMode(ctx, o.store)
	if err != nil {
		return 0, 0, err
	}
	if mode.BacklogID == 0 {
		return 0, 0, nil
	}

	err = o.store.Get(ctx, `SELECT count(*), COALESCE(sum(b.tail_id > ?1 AND b.shipped < b.exportable), 0)
		FROM run r
		CROSS JOIN branch b ON b.id = r.live
		WHERE r.id IN (
			SELECT run FROM branch INDEXED BY branch_backlog WHERE shipped < exportable AND backlog_id <= ?1
			UNION ALL
			SELECT run FROM device_queue WHERE shipped < exportable AND backlog_id <= ?1 AND NOT (`+routedQuery+`)
		)`,
		[]any{mode.BacklogID}, &runs, &growing)
	if err != nil {
		return 0, 0, fmt.Errorf("count the runs with an earlier backlog: %w", err)
	}
	return runs, growing, nil
}

// settlement is the work of one transaction of Settle.
type settlement struct {
	shipped []Shipped
	dead    []Item // the items to dead-letter, without their data
	records int
	more    bool // further records are ready
}

// Settle takes the place of Drain and Ack while the broker is off. It settles a batch of records, and returns the number of
// dead letters and whether more records are ready. A few events first wait for another transaction to share, for at most
// linger.
func (o *Outbox) Settle(ctx context.Context, fence int64, linger time.Duration) (dead int, more bool, err error) {
	switch requeued, err := o.readSuspect(ctx, branchQueue, true); {
	case err != nil:
		return 0, false, err
	case requeued != nil:
		_, err := o.Tried(ctx, fence, requeued, Trial{Cause: noBrokerCause(requeued), Strike: true})
		return 1, true, err
	}

	s, err := o.readSettlement(ctx)
	if err != nil {
		return 0, false, err
	}
	if s.records == 0 {
		return 0, false, nil
	}

	canDefer := len(s.dead) == 0 && !s.more && s.records < quantum
	if canDefer {
		deferred := o.DeferAck(fence, s.shipped)
		retry.Sleep(ctx, linger)
		if deferred.Finish() {
			return 0, false, nil
		}
	}

	return len(s.dead), s.more, o.store.WriteBulk(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for i := range s.dead {
			if err := o.deadLetterWithoutBroker(ctx, tx, &s.dead[i]); err != nil {
				return err
			}
		}
		return o.ackUnit(fence, s.shipped)(ctx, tx)
	})
}

func (o *Outbox) readSettlement(ctx context.Context) (s settlement, err error) {
	mode, err := setup.ReadUplinkMode(ctx, o.store)
	if err != nil {
		return s, err
	}

	for _, q := range o.queues() {
		box := o.forQueue(q)
		tenants, err := box.backloggedTenants(ctx, &Cursor{})
		if err != nil {
			return s, err
		}
		for _, tenant := range tenants {
			if err := s.addTenant(ctx, box, tenant, mode.BacklogID); err != nil {
				return s, err
			}
		}
	}
	return s, nil
}

// addTenant adds the backlogs that began after a record, until the batch is full.
func (s *settlement) addTenant(ctx context.Context, box *Outbox, tenant string, afterID int64) error {
	for {
		page, err := box.candidates(ctx, &Cursor{}, tenant, afterID, math.MaxInt64, maxCandidates)
		for _, c := range page {
			if s.records >= Window || len(s.shipped) >= maxCandidates {
				s.more = true
				return nil
			}
			if err := s.addBranch(ctx, box, c); err != nil && !sqlite.IsDamage(err) { // the read has reported any damage
				return err
			}
			afterID = c.backlog
		}
		if len(page) < maxCandidates {
			return err
		}
	}
}

func (s *settlement) addBranch(ctx context.Context, box *Outbox, c candidate) error {
	if c.parentShipped.Int64 < c.parentExportable.Int64 {
		return nil // the parent's records up to the fork go first
	}
	items, err := box.readTurn(ctx, c, position{c.shipped, c.shippedBytes}, Window-s.records, drainBytes)
	if len(items) == 0 {
		return err
	}

	for _, it := range items {
		if it.Kind != record.Event && !it.Withheld {
			it.Data = nil
			s.dead = append(s.dead, it)
		}
	}

	last := &items[len(items)-1]
	s.shipped = append(s.shipped, Shipped{Branch: c.id, LSN: last.LSN, Bytes: last.Bytes, Recorded: last.Recorded})
	s.records += len(items)
	s.more = s.more || last.LSN < c.exportable
	return nil
}

func (o *Outbox) deadLetterWithoutBroker(ctx context.Context, tx *sqlite.Tx, it *Item) error {
	stored, err := deadLetterUnsent(ctx, tx, it.Branch, it.LSN, it.ID, noBrokerCause(it))
	if !stored {
		return err
	}
	return o.answerIfCommand(ctx, tx, it)
}

func noBrokerCause(it *Item) string {
	const off = "the node runs with --broker off"
	switch {
	case it.Kind == record.Command:
		return off + ", so it cannot reach node " + it.ToNode
	case it.Kind == record.Message && !it.Uplink:
		return off + " and has no --device-broker"
	}
	return off + ", so it has no uplink"
}
