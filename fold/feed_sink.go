package fold

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/sqlite"
)

// A sink keeps a copy of the view events that outlives this fold's retention and its file, and that other folds have
// written before. It cannot replay Changes: an old retraction would delete rows that have become visible again and have
// since been pruned, and it may hold undone rows that this fold never had.

// Updates is like Changes, but for a sink. Each update states what is true now, so repeating updates is harmless, and
// so is starting again from the empty cursor:
//
//   - An Append is an event that is in the view now. It replaces a row with the same key.
//   - A Retract is a range that has no visible events now, whether or not this fold ever had them. ToLSN is
//     math.MaxInt64 if a rewind or a restore has undone the rest of the branch. No Append of the same call is in the
//     range.
//
// Updates examines up to limit entries of the feed, and next resumes after them. The list may be empty before the end
// of the feed. At the end, next equals after. The updates have no Cursor of their own.
func (f *Fold) Updates(ctx context.Context, after Cursor, limit int) (list []Change, next Cursor, err error) {
	next = after
	err = f.readFeed(ctx, after, func(tx *sqlite.Snapshot, feed *feedState, seq int64) error {
		page, end, err := readUpdates(ctx, tx, feed, seq, limit)
		list = page.Updates
		if page.Next != seq {
			next = end.cursor()
		}
		return err
	})
	if err != nil {
		return nil, after, err
	}
	return list, next, nil
}

// UpdatePage is a page of updates with their sequence numbers in the feed.
type UpdatePage struct {
	Updates []Change
	Seqs    []int64 // one for each update
	Next    int64   // the last entry that was examined; unchanged at the end of the feed
	Last    int64   // the end of the feed when the page was read
}

// UpdatesAfter is Updates for a reader that audits a sink, and so does not hold back retention. It continues after a
// sequence number, which does not expire: events that have been pruned meanwhile are left out. The feed starts after 0.
func (f *Fold) UpdatesAfter(ctx context.Context, seq int64, limit int) (page UpdatePage, err error) {
	err = f.readFeed(ctx, "", func(tx *sqlite.Snapshot, feed *feedState, _ int64) (err error) {
		page, _, err = readUpdates(ctx, tx, feed, seq, limit)
		return err
	})
	return page, err
}

// CursorSeq returns the sequence number of a cursor, even if it has expired.
func (f *Fold) CursorSeq(ctx context.Context, c Cursor) (seq int64, err error) {
	err = f.readFeed(ctx, c, func(_ *sqlite.Snapshot, _ *feedState, resolved int64) error {
		seq = resolved
		return nil
	})
	if errors.Is(err, ErrCursorExpired) {
		p, err := c.parse()
		return p.seq, err
	}
	return seq, err
}

// readUpdates examines up to limit entries after seq, and also returns the position of the last one.
func readUpdates(
	ctx context.Context, tx *sqlite.Snapshot, feed *feedState, seq int64, limit int,
) (p UpdatePage, end position, err error) {
	p = UpdatePage{Next: seq, Last: feed.lastSeq}
	page := changePage{limit: limit}
	examined := 0
	var failed error
	err = eachEntry(ctx, tx, seq, func(e *entry) bool {
		p.Next, end = e.seq, feed.at(e.seq, e.steadyUS)
		var current bool
		current, failed = e.makeCurrent(ctx, tx)
		if current {
			p.Seqs = append(p.Seqs, e.seq)
		}

		examined++
		return failed == nil && (!current || page.add(&e.Change)) && examined < limit
	})

	p.Updates = page.list
	return p, end, errors.Join(err, failed)
}

// makeCurrent turns an entry into an update. It reports false if a later entry has made it obsolete.
func (e *entry) makeCurrent(ctx context.Context, tx *sqlite.Snapshot) (current bool, err error) {
	b := e.branch
	switch e.kind {
	case appendKind:
		return e.shown && e.LSN > b.lo && e.LSN <= b.hi, nil
	case undoKind:
		e.LSN, e.ToLSN = b.undone+1, unbounded
		return b.undone != unbounded, nil
	}

	if e.LSN <= b.lo { // the branch's start has moved past these events
		e.ToLSN = min(e.ToLSN, b.lo)
		return true, nil
	}

	err = tx.QueryRowContext(ctx, `
		SELECT NOT EXISTS (SELECT 1 FROM record WHERE branch = ?1 AND shown = 1 AND lsn BETWEEN ?2 AND ?3)
			AND NOT EXISTS (SELECT 1 FROM pruned WHERE branch = ?1 AND hi >= ?2 AND lo <= ?3)`,
		b.id, e.LSN, e.ToLSN).Scan(&current)
	return current, err
}

// SetSinkCursor records that a sink has all updates up to a cursor, which may be earlier than the last one. From then
// on, Prune deletes nothing after that cursor, also after a restart. The empty cursor holds back everything.
func (f *Fold) SetSinkCursor(ctx context.Context, c Cursor) error {
	err := f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		feed, err := readFeedState(ctx, tx)
		if err != nil {
			return err
		}

		seq, err := feed.resolve(ctx, tx, c)
		if err != nil {
			return err
		}

		_, _, err = tx.Exec(ctx, "UPDATE feed SET sink_seq = ? WHERE id = 1", seq)
		return err
	})
	if err != nil {
		return fmt.Errorf("store the sink's cursor: %w", err)
	}
	return nil
}

// ForgetSink lets Prune proceed without a sink, until the next SetSinkCursor.
func (f *Fold) ForgetSink(ctx context.Context) error {
	err := f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, "UPDATE feed SET sink_seq = NULL WHERE id = 1")
		return err
	})
	if err != nil {
		return fmt.Errorf("forget the sink: %w", err)
	}
	return nil
}

// Backlog is the part of the change feed that a sink does not have yet.
type Backlog struct {
	Changes int64
	Since   time.Time // when the oldest of them was added; zero if there are none
}

// SinkBacklog returns the backlog after the cursor that was last passed to SetSinkCursor, or nil if there is no sink.
func (f *Fold) SinkBacklog(ctx context.Context) (b *Backlog, err error) {
	err = f.readFeed(ctx, "", func(tx *sqlite.Snapshot, feed *feedState, _ int64) error {
		if !feed.sinkSeq.Valid {
			return nil
		}

		b = &Backlog{}
		if feed.sinkSeq.Int64 >= feed.lastSeq {
			return nil
		}

		var us int64
		err := tx.QueryRowContext(ctx, `
			SELECT coalesce((
				SELECT steady_us
				FROM change
				WHERE seq > ?
				ORDER BY seq
				LIMIT 1
			) - steady_us + wall_us, 0)
			FROM meta
			WHERE id = 1`,
			feed.sinkSeq.Int64).Scan(&us)
		if us != 0 {
			b.Changes = max(feed.lastSeq-max(feed.sinkSeq.Int64, feed.startSeq), 1)
			b.Since = time.UnixMicro(us).UTC()
		}
		return err
	})
	return b, err
}
