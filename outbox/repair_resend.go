package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// Answer is one batch of the response to a consumer's resend request.
type Answer struct {
	Events []record.Record // in LSN order; a dead event is replaced by its mark
	Hole   *control.Hole   // deleted records that precede Events; nil if no record in the range was deleted
	Upto   int64           // last LSN of the range that this batch covers
	// Complete means that the whole requested range was shipped. Withheld and pending records are never resent.
	// It is also false if the batch lacks a damaged record, so that the consumer does not blame the broker.
	Complete bool
}

// resendBatch is the maximum number of records read for one Answer.
const resendBatch = 4 * chain.BlockSize

// Answer returns the first batch of shipped events in the range g. For the next batch, call it again with g.From set to
// Upto + 1. A branch of a removed run is answered with a hole, and so is a range of an unknown branch. If g.Mark is
// set, every event is replaced by a mark. A range that names another database gets an empty answer that is not
// Complete.
func (o *Outbox) Answer(ctx context.Context, tenant string, g control.Range) (a Answer, err error) {
	db, err := o.DB(ctx)
	if err != nil {
		return Answer{Upto: g.To}, err
	}
	if g.DB != "" && g.DB != db {
		return Answer{Upto: g.To}, nil
	}

	err = o.store.Snapshot(ctx, func(tx *sqlite.Snapshot) (err error) { // retention may delete records concurrently
		a, err = o.answer(ctx, tx, db, tenant, g)
		return err
	})
	if err != nil {
		return Answer{}, fmt.Errorf("read records to resend: %w", err)
	}
	return a, nil
}

func (o *Outbox) answer(
	ctx context.Context, tx *sqlite.Snapshot, db, tenant string, g control.Range,
) (a Answer, err error) {
	b := control.Hole{Branch: g.Branch, DB: db}
	var id, shipped, gone int64
	err = tx.QueryRowContext(ctx, `SELECT
			b.id,
			b.gen,
			b.epoch,
			COALESCE(p.ulid, ''),
			b.fork_lsn,
			min(b.shipped, b.exportable),
			max(b.gone_lsn, b.fork_lsn),
			COALESCE(iif(b.parent IS NULL, r.original_name, NULL), '')
		FROM branch b
		JOIN run r ON r.id = b.run
		LEFT JOIN branch p ON p.id = b.parent
		WHERE b.ulid = ?1 AND b.tenant = ?2 AND r.name = ?3
		UNION ALL
		SELECT 0, gen, epoch, parent, fork_lsn, shipped, shipped, ''
		FROM removed_branch
		WHERE ulid = ?1 AND tenant = ?2 AND run_name = ?3`,
		g.Branch, tenant, g.Run).
		Scan(&id, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &shipped, &gone, &b.OriginalName)
	if errors.Is(err, sql.ErrNoRows) {
		return Answer{
			Hole:     &control.Hole{Branch: g.Branch, Gen: 1, From: g.From, To: g.To, DB: db},
			Upto:     g.To,
			Complete: true,
		}, nil
	}
	if err != nil {
		return Answer{}, fmt.Errorf("find branch %s: %w", g.Branch, err)
	}

	if g.From <= gone && gone > b.ForkLSN {
		b.From, b.To = b.ForkLSN+1, gone
		a.Hole = &b
	}

	from, to := max(g.From-1, gone), min(g.To, shipped)
	a.Upto = min(to, chain.Floor(from+resendBatch))
	a.Complete = g.To <= shipped
	if a.Upto <= from {
		a.Upto = g.To
		return a, nil
	}

	var damaged *damagedRecord
	a.Events, damaged, err = readEvents(ctx, &verifier{from: tx}, id, from, a.Upto)
	if err != nil {
		return Answer{}, fmt.Errorf("read branch %s after %d: %w", g.Branch, from, err)
	}
	if damaged != nil {
		a.Complete = false
		o.report(ctx, tenant, g.Run, g.Branch, damaged)
	}

	if err := o.prepareResend(ctx, tx, a.Events, tenant, &g, &b); err != nil {
		return Answer{}, err
	}

	return a, nil
}

// prepareResend turns stored events into those to publish for the range g. b describes their branch.
func (o *Outbox) prepareResend(
	ctx context.Context, tx *sqlite.Snapshot, events []record.Record, tenant string, g *control.Range, b *control.Hole,
) error {
	var confirmed int64
	if g.Confirm {
		if err := tx.QueryRowContext(ctx, "SELECT epoch FROM meta WHERE id = 1").Scan(&confirmed); err != nil {
			return fmt.Errorf("read epoch: %w", err)
		}
	}

	for i := range events {
		e := &events[i]
		e.DB = b.DB
		e.Confirmed = confirmed
		e.Node = o.node
		e.Key = record.BranchKey{Tenant: tenant, Run: g.Run, Branch: g.Branch}
		e.Gen = b.Gen
		e.Epoch = b.Epoch
		if g.Mark && !e.IsMark() {
			*e = e.Mark(record.Dead{Reason: record.Undelivered})
		}
	}

	return nil
}

// readEvents returns the intact events among the records (from, to] of a branch, and the first damaged record. A dead
// event is replaced by its mark.
func readEvents(
	ctx context.Context, v *verifier, branch, from, to int64,
) (list []record.Record, damaged *damagedRecord, err error) {
	stored, damaged, err := v.readIntact(ctx, branch, from, to)
	for i := range stored {
		switch s := &stored[i]; {
		case s.Kind != record.Event:
		case s.poison != nil && !s.requeued:
			list = append(list, s.Mark(*s.poison))
		default:
			list = append(list, s.Record)
		}
	}
	return list, damaged, err
}
