package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/record"
)

// A cursor says what was written to postrider.events, but not that it is still there. So the sink stores a witness with
// the cursor: the key of a row from its last write. An emptied table lacks that row, and so does an older copy, whereas
// maintenance keeps it. Each transaction looks the witness up before it writes, so that new rows cannot hide a loss.
//
// A DELETE spares the rows that are written while it runs. The sink therefore keeps its previous witness too, until it
// sees that no other program is changing the table. TestLongDeleteIsNoticedDespiteNewRows.

// witness is an event that postrider.events must have. It is never a mark, because a mark can be replaced.
type witness struct {
	Tenant string `json:"tenant"`
	Node   string `json:"node"`
	Run    string `json:"run"`
	Branch string `json:"branch"`
	LSN    int64  `json:"lsn"`
	TimeUS int64  `json:"time_us"`
}

func witnessOf(e *fold.Event) witness {
	return witness{e.Tenant, e.Node, e.Run, e.Branch, e.LSN, e.Time.UnixMicro()}
}

func (w witness) key() lsnRange {
	return lsnRange{branchKey{w.Tenant, w.Node, w.Run, w.Branch}, w.LSN, w.LSN}
}

func (w witness) isIn(ranges []lsnRange) bool {
	return slices.ContainsFunc(ranges, func(r lsnRange) bool {
		return r.branchKey == w.key().branchKey && r.from <= w.LSN && w.LSN <= r.to
	})
}

// errEditing delays a retraction that would remove the only evidence of a DELETE that is still running.
var errEditing = errors.New("another session is changing postrider.events; waiting for its transaction to end")

// errNoWitness delays a write until the sink has replaced the witness that the horizon has passed. The new rows could hide
// a loss otherwise.
var errNoWitness = errors.New("the sink has no witness")

// witnessSet is a session's witnesses.
type witnessSet struct {
	list       []witness // at most two, the older one first
	stored     []witness // the witnesses in postrider.partitions
	editor     bool      // another program was changing the table when the sink last looked
	retracting bool      // the batch that is being written retracts the older witness
	needsNew   bool      // the list has become empty, so the sink must look for another witness
}

// remove removes the witnesses whose rows may be absent.
func (ws witnessSet) remove(mayBeAbsent func(witness) bool) witnessSet {
	had := len(ws.list) > 0
	ws.list = slices.DeleteFunc(slices.Clone(ws.list), mayBeAbsent)
	ws.needsNew = ws.needsNew || had && len(ws.list) == 0
	return ws
}

// add makes w the newest witness, and keeps the oldest.
func (ws witnessSet) add(w witness) witnessSet {
	ws.list, ws.needsNew = append(slices.Clone(ws.list[:min(len(ws.list), 1)]), w), false
	return ws
}

// afterWrite returns the witnesses after a transaction has deleted ranges, inserted some events, and found others.
func (ws witnessSet) afterWrite(deleted []lsnRange, inserted, found []*fold.Event) witnessSet {
	ws = ws.remove(func(w witness) bool { return w.isIn(deleted) })
	ws.retracting = false

	if w, ok := latest(inserted); ok {
		return ws.add(w)
	}
	if w, ok := latest(found); ok && (len(ws.list) == 0 || w.TimeUS >= ws.list[len(ws.list)-1].TimeUS) {
		return ws.add(w)
	}
	return ws
}

// latest returns the event that a DELETE of old rows would reach last.
func latest(events []*fold.Event) (w witness, ok bool) {
	for _, e := range events {
		if e.Type != record.TypeRecordDead && (!ok || e.Time.UnixMicro() >= w.TimeUS) {
			w, ok = witnessOf(e), true
		}
	}
	return w, ok
}

// hasEventSQL counts the event at the end of the range r, with one lookup in the primary key.
const hasEventSQL = "SELECT count(*) FROM postrider.events e WHERE " + sameBranchSQL +
	" AND e.lsn = r.to_lsn AND NOT " + isMarkSQL

// editorSQL reports whether a transaction other than a fold's has begun to change rows of postrider.events.
const editorSQL = `SELECT EXISTS (SELECT FROM pg_locks GROUP BY virtualtransaction
	HAVING bool_or(relation = 'postrider.events'::regclass AND mode = 'RowExclusiveLock'
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
	AND NOT bool_or(locktype = 'advisory' AND classid = $1))`

// checkWitnesses reads the horizon, and returns a witness that is gone, or nil. The order of its queries matters. A
// DELETE that has ended by the first is visible to the second, and the horizon of that DELETE is visible to the third.
func (s *session) checkWitnesses(ctx context.Context, tx pgx.Tx) (gone *witness, err error) {
	ws := &s.witnesses
	if ws.editor = false; len(ws.list) > 1 || ws.retracting {
		if err := tx.QueryRow(ctx, editorSQL, partitionLock).Scan(&ws.editor); err != nil {
			return nil, fmt.Errorf("read pg_locks: %w", err)
		}
	}

	var keys []lsnRange
	for _, w := range ws.list {
		keys = append(keys, w.key())
	}
	counts, err := queryRanges(ctx, tx, hasEventSQL, keys)
	if err != nil {
		return nil, err
	}

	if s.horizon, err = readHorizon(ctx, tx); err != nil {
		return nil, err
	}
	for i, w := range ws.list {
		if counts[i] == 0 && !s.horizon.excludes(w.TimeUS) {
			return &w, nil
		}
	}

	*ws = ws.remove(func(w witness) bool { return s.horizon.excludes(w.TimeUS) })
	if !ws.editor && len(ws.list) > 1 {
		ws.list = ws.list[1:]
	}
	return nil, nil
}

// loadWitnesses reads those that belong to the lease's cursor. The fold may have given up some of its runs since.
func (s *session) loadWitnesses(ctx context.Context, tx pgx.Tx) error {
	var text []byte
	err := tx.QueryRow(ctx, "SELECT witnesses FROM postrider.partitions WHERE tenant = $1 AND partition = $2",
		s.lease.tenant, s.lease.partitions[0]).Scan(&text)
	if err == nil {
		err = json.Unmarshal(text, &s.witnesses.stored)
	}
	if err != nil {
		return fmt.Errorf("read the witnesses in postrider.partitions: %w", err)
	}

	s.witnesses.list = slices.DeleteFunc(slices.Clone(s.witnesses.stored), func(w witness) bool {
		return !s.lease.covers(w.Tenant, w.Run)
	})
	return nil
}

// settleWitnesses checks the witnesses, replaces them if none is left, and stores them if they have changed.
func (s *session) settleWitnesses(ctx context.Context) error {
	for settled := false; !settled; settled = !s.witnesses.needsNew {
		if s.witnesses.needsNew {
			if err := s.findWitness(ctx); err != nil {
				return err
			}
		}

		err := s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
			if slices.Equal(s.witnesses.list, s.witnesses.stored) {
				return nil
			}
			return s.lease.advance(ctx, tx, s.cursor, s.witnesses.list)
		})
		if err != nil {
			return err
		}
		s.witnesses.stored = s.witnesses.list
	}
	return nil
}

// findWitness chooses a witness if the sink has none: after an upgrade, a rewind or a loss, or when the horizon has
// passed the last one. Only a fold that expects no event in PostgreSQL stays without one.
func (s *session) findWitness(ctx context.Context) error {
	s.witnesses.needsNew = false
	w, err := s.lastWritten(ctx)
	if err == nil && w == nil {
		w, err = s.latestPruned(ctx)
	}

	switch {
	case err != nil:
		return err
	case w != nil:
		s.witnesses = s.witnesses.add(*w)
	case s.cursor != "": // with the empty cursor, resume does this
		return s.recordMissing(ctx)
	}
	return nil
}

// lastWritten returns the last event up to the cursor that the fold holds and that PostgreSQL must have, or nil. It reads
// the feed backwards, in windows that double in size.
func (s *session) lastWritten(ctx context.Context) (w *witness, err error) {
	end, err := s.fold.CursorSeq(ctx, s.cursor)
	for size := int64(16); err == nil && w == nil && end > 0; size *= 2 {
		start := max(end-size, 0)
		for seq := start; seq < end; {
			page, err := s.fold.UpdatesAfter(ctx, seq, int(min(end-seq, batchSize)))
			if err != nil {
				return nil, err
			}
			if page.Next == seq {
				break
			}

			for i := range page.Updates {
				u := &page.Updates[i]
				if page.Seqs[i] <= end && u.Op == fold.Append && u.Type != record.TypeRecordDead &&
					s.lease.covers(u.Tenant, u.Run) && !s.horizon.excludes(u.Time.UnixMicro()) {
					w = new(witnessOf(&u.Event))
				}
			}
			seq = page.Next
		}
		end = start
	}
	return w, err
}

// latestPruned returns the latest of the pruned events that PostgreSQL has, or nil. It reads one row of each range.
func (s *session) latestPruned(ctx context.Context) (best *witness, err error) {
	const query = "SELECT r.tenant, r.node, r.run, r.branch, found.* FROM " + rangesSQL +
		", LATERAL (" + lastEventSQL + ") found ORDER BY found.time DESC LIMIT 1"

	err = s.fold.EachDatedRange(ctx, func(pruned []fold.DatedRange) error {
		_, ranges := coveredRanges(pruned, s.lease.covers)
		return s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
			var w witness
			columns := []any{&w.Tenant, &w.Node, &w.Run, &w.Branch, &w.LSN, (*timestamp)(&w.TimeUS)}
			return eachRow(ctx, tx, query, rangeArgs(ranges), columns, func() {
				if !s.horizon.excludes(w.TimeUS) && w.TimeUS >= cmp.Or(best, &w).TimeUS {
					best = &w
				}
			})
		})
	})
	if err != nil {
		return nil, fmt.Errorf("look for pruned events in postrider.events: %w", err)
	}
	return best, nil
}
