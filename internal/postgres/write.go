package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
)

// maxReadAhead is the size of a batch, in bytes, that only a very large event reaches.
const maxReadAhead = 5 << 20

// batch is the updates of one transaction. Their order does not matter; see fold.Updates.
type batch struct {
	events  []*fold.Event
	encoded map[*fold.Event]bool
	undone  []lsnRange
	next    fold.Cursor
	// readAhead means that more updates are probably waiting, and that there is memory for them beside these.
	readAhead bool
}

// read returns the updates after a cursor that the lease covers.
func (s *session) read(ctx context.Context, after fold.Cursor) (_ *batch, err error) {
	var end fold.Cursor
	if after == "" { // PostgreSQL gets a cursor even if the feed is empty, so that losing it can be noticed
		if end, err = s.fold.LastCursor(ctx); err != nil {
			return nil, err
		}
	}

	list, next, err := s.fold.Updates(ctx, after, batchSize)
	if err != nil {
		return nil, err
	}

	b, size := &batch{next: cmp.Or(next, end), encoded: map[*fold.Event]bool{}}, 0
	for i := range list {
		c := &list[i]
		switch size += len(c.Data) + len(c.Type) + len(c.Subject) + len(c.Correlation); {
		case !s.lease.covers(c.Tenant, c.Run):
		case c.Op == fold.Retract:
			b.undone = append(b.undone, rangeOf(c))
		default:
			if b.events = append(b.events, &c.Event); encode(&c.Event) {
				b.encoded[&c.Event] = true
			}
		}
	}

	b.readAhead = (len(list) >= batchSize/2 || size >= 1<<20) && size < maxReadAhead
	return b, nil
}

// write commits a batch with its cursor. It handles errNoWitness and the two errors that the content can cause.
func (s *session) write(ctx context.Context, b *batch) error {
	for {
		err := s.commit(ctx, b)
		switch {
		case errors.Is(err, errNoWitness):
			if err := s.settleWitnesses(ctx); err != nil {
				return err
			}
		case hasCode(err, uniqueViolation) && !s.merging:
			s.merging = true
		case hasCode(err, stackDepthLimit) && b.encodeDeepData():
		default:
			return err
		}
	}
}

func (b *batch) encodeDeepData() (changed bool) {
	for _, e := range b.events {
		if encodeIfDeep(e) {
			b.encoded[e], changed = true, true
		}
	}
	return changed
}

func (s *session) commit(ctx context.Context, b *batch) error {
	var wanted, skipped, events []*fold.Event
	var deleted int64
	var witnesses witnessSet
	s.witnesses.retracting = len(s.witnesses.list) > 0 && s.witnesses.list[0].isIn(b.undone)
	err := s.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		if s.witnesses.retracting && s.witnesses.editor {
			return errEditing
		}
		if s.witnesses.needsNew {
			return errNoWitness
		}

		wanted, skipped = splitAt(s.horizon, b.events)
		events = wanted
		var replaced []lsnRange
		if s.merging && len(events) > 0 {
			if events, replaced, err = merge(ctx, tx, events); err != nil {
				return err
			}
		}

		ranges := slices.Concat(b.undone, replaced)
		if deleted, err = deleteRows(ctx, tx, ranges); err != nil {
			return err
		}
		if err := forgetMissing(ctx, tx, b.undone); err != nil {
			return err
		}
		copied, err := s.addRows(ctx, tx, events)
		if err != nil {
			return err
		}

		if copied == int64(len(events)) {
			witnesses = s.witnesses.afterWrite(ranges, events, wanted)
		} else { // a user's trigger has discarded rows, and such a witness would cause one refill after another
			witnesses = s.witnesses.afterWrite(ranges, nil, nil)
		}
		witnesses.stored = witnesses.list
		return s.lease.advance(ctx, tx, b.next, witnesses.stored)
	})
	if err != nil {
		return err
	}

	for i := range s.lease.own {
		s.lease.own[i].cursor = b.next
	}
	s.cursor, s.witnesses = b.next, witnesses
	if len(wanted) > 0 && len(events) == len(wanted) && deleted == 0 {
		s.merging = false
	}

	s.reportSkipped(skipped)
	s.metrics.inserted.Add(float64(len(events)))
	s.metrics.deleted.Add(float64(deleted))
	for _, e := range events {
		if b.encoded[e] {
			s.reportEncoded(e)
		}
	}
	return nil
}

func splitAt(h horizon, events []*fold.Event) (wanted, skipped []*fold.Event) {
	for _, e := range events {
		if h.excludes(e.Time.UnixMicro()) {
			skipped = append(skipped, e)
		} else {
			wanted = append(wanted, e)
		}
	}
	return wanted, skipped
}

func (s *Sink) reportEncoded(e *fold.Event) {
	if s.metrics.encoded.Inc(); s.throttle.Allow("encoded") {
		s.log.Warn("stored part of an event in base64, because PostgreSQL cannot hold it unchanged", "tenant", e.Tenant, "node", e.Node, "run", e.Run, "branch", e.Branch, "lsn", e.LSN)
	}
}

// merge returns the events that must be written, and the keys of the rows that they replace.
func merge(ctx context.Context, tx pgx.Tx, events []*fold.Event) (write []*fold.Event, replaced []lsnRange, err error) {
	matches, err := lookUp(ctx, tx, events)
	if err != nil {
		return nil, nil, err
	}
	seen := map[lsnRange]bool{}
	for i, e := range events {
		key := keyOf(e)
		if seen[key] || matches[i] == same || matches[i] == onlyMarkInFold { // an event that became visible twice is in the feed twice
			continue
		}
		if write, seen[key] = append(write, e), true; matches[i] == different {
			replaced = append(replaced, key)
		}
	}
	return write, replaced, nil
}

func deleteRows(ctx context.Context, tx pgx.Tx, ranges []lsnRange) (int64, error) {
	if len(ranges) == 0 {
		return 0, nil
	}
	tag, err := tx.Exec(ctx, "DELETE FROM postrider.events e USING "+rangesSQL+" WHERE "+inRangeSQL, rangeArgs(ranges)...)
	if err != nil {
		return 0, fmt.Errorf("delete from postrider.events: %w", err)
	}
	return tag.RowsAffected(), nil
}

func (s *session) addRows(ctx context.Context, tx pgx.Tx, events []*fold.Event) (int64, error) {
	if len(events) == 0 {
		return 0, nil
	}
	if s.inserting {
		tag, err := tx.Exec(ctx, insertSQL, insertArgs(events)...)
		if err != nil {
			return 0, fmt.Errorf("insert into postrider.events: %w", err)
		}
		return tag.RowsAffected(), nil
	}

	tag, err := tx.Conn().PgConn().CopyFrom(ctx, copyInput(events), copySQL)
	if err != nil {
		return 0, fmt.Errorf("copy to postrider.events: %w", err)
	}
	return tag.RowsAffected(), nil
}
