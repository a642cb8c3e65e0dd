package fold

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"strconv"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Shown is the history of a run: the events of its live lineage, in order, up to the first gap.
type Shown struct {
	Tenant, Node, Run string
	Branch            string // the live branch; empty if none is known yet, or if a restore discarded all of them
	LSN               int64  // LSN of the last record; 0 if there are no records
	Records           []ShownRecord

	// Holes has the first and last LSN of each range that the node had deleted when it was requested. It is not in the
	// JSON.
	Holes [][2]int64
	// PrunedLSN is the last LSN of the lineage that the fold's retention has deleted, or 0 if there is none.
	PrunedLSN int64

	// Histories lists all runs that have had this name on the node, and History is the number of the one shown. Both
	// are set only if there are several.
	Histories []History
	History   int

	OriginalName string // see Fold.OriginalName
}

// ShownRecord is one event of a lineage.
type ShownRecord struct {
	Branch  string
	LSN     int64
	Type    string
	Data    []byte    // JSON, exactly as the agent wrote it
	Subject string    // empty if the event has none
	Time    time.Time // see Event.Time
}

// AppendJSON appends {"branch","lsn","type","data","subject","time"} to dst. The data is copied byte for byte.
func (r *ShownRecord) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"branch":`...), r.Branch)
	dst = strconv.AppendInt(append(dst, `,"lsn":`...), r.LSN, 10)
	return r.appendContent(dst)
}

// appendContent appends the members from "type" on, and closes the object.
func (r *ShownRecord) appendContent(dst []byte) []byte {
	dst = appendString(append(dst, `,"type":`...), r.Type)
	dst = append(append(dst, `,"data":`...), r.Data...)
	dst = appendString(append(dst, `,"subject":`...), r.Subject)
	return append(record.AppendTime(append(dst, `,"time":"`...), r.Time.UnixMicro()), `"}`...)
}

// AppendJSON appends {"tenant","node","run","branch","lsn","records":[…]} to dst, with "pruned_lsn" if it is not 0,
// "original_name" if there is one, and "history" and "histories" if there are several. Shown does not implement
// MarshalJSON, because encoding/json would reformat the event data.
func (s *Shown) AppendJSON(dst []byte) []byte {
	dst = appendString(append(dst, `{"tenant":`...), s.Tenant)
	dst = appendString(append(dst, `,"node":`...), s.Node)
	dst = appendString(append(dst, `,"run":`...), s.Run)
	dst = appendOriginalName(dst, s.OriginalName)
	dst = appendString(append(dst, `,"branch":`...), s.Branch)
	dst = strconv.AppendInt(append(dst, `,"lsn":`...), s.LSN, 10)

	if s.PrunedLSN > 0 {
		dst = strconv.AppendInt(append(dst, `,"pruned_lsn":`...), s.PrunedLSN, 10)
	}

	if len(s.Histories) > 0 {
		dst = strconv.AppendInt(append(dst, `,"history":`...), int64(s.History), 10)
		separator := `,"histories":[`
		for i := range s.Histories {
			dst = s.Histories[i].AppendJSON(append(dst, separator...))
			separator = ","
		}
		dst = append(dst, ']')
	}

	dst = append(dst, `,"records":[`...)
	for i := range s.Records {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = s.Records[i].AppendJSON(dst)
	}
	return append(dst, "]}"...)
}

// WriteJSON writes the output of AppendJSON to w, followed by a newline.
func (s *Shown) WriteJSON(w io.Writer) error {
	_, err := w.Write(append(s.AppendJSON(nil), '\n'))
	return err
}

// Show returns a run's live lineage up to its first gap. If node is empty and several nodes have a run with that name,
// the error wraps an *AmbiguousError. If the fold has received nothing about the run, the error wraps ErrNotFound.
//
// If the name was used more than once on the node, Show returns the history with the newest event; see Shown.Histories.
func (f *Fold) Show(ctx context.Context, tenant, run, node string) (*Shown, error) {
	return f.ShowHistory(ctx, tenant, run, node, 0)
}

// ShowHistory is like Show, but selects a history by its History.Number. The number 0 selects the same history as Show.
func (f *Fold) ShowHistory(ctx context.Context, tenant, run, node string, number int) (*Shown, error) {
	s := &Shown{Tenant: tenant, Run: run}
	err := f.snapshot(ctx, func(tx *sql.Tx) error {
		id, err := findRun(ctx, tx, s, node)
		if err != nil {
			return err
		}
		segments, err := s.selectHistory(ctx, tx, id, number)
		if err != nil {
			return err
		}

		if err := s.readLineage(ctx, tx, segments); err != nil {
			return err
		}
		for _, p := range segments {
			if err := s.readHoles(ctx, tx, p); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("show run %s of tenant %s: %w", run, tenant, err)
	}
	return s, nil
}

// readLineage fills s with the events of a lineage up to the first gap.
func (s *Shown) readLineage(ctx context.Context, tx *sql.Tx, segments []segment) error {
	for i := range segments {
		s.Branch = segments[len(segments)-1].ulid
		if p := segments[i]; p.pruned > p.lo && p.hi > p.lo {
			s.PrunedLSN = min(p.pruned, p.hi)
		}
		more, err := s.readSegment(ctx, tx, segments, i)
		if err != nil {
			return err
		}
		if !more {
			return nil
		}
	}
	return nil
}

// readSegment appends the events of segments[i] to s. more is false if it stopped at a gap.
func (s *Shown) readSegment(ctx context.Context, tx *sql.Tx, segments []segment, i int) (more bool, err error) {
	p := segments[i]
	more = true
	err = sqlite.EachRow(ctx, tx, "list events", `
		SELECT lsn, prevlsn, type, data, subject, occurred_us
		FROM record
		WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?
		ORDER BY lsn`,
		[]any{p.branch, p.lo, p.hi}, func(rows *sql.Rows) error {
			r := ShownRecord{Branch: p.ulid}
			var prev int64
			if err := rows.Scan(&r.LSN, &prev, &r.Type, &r.Data, &r.Subject, (*storedTime)(&r.Time)); err != nil {
				return err
			}

			if prev != s.LSN {
				more, err = isWaived(ctx, tx, segments, prev)
				if err != nil {
					return err
				}
				if !more {
					return sqlite.SkipRest
				}
			}

			s.Records = append(s.Records, r)
			s.LSN = r.LSN
			return nil
		})
	return more, err
}

// readHoles appends the holes of segment p to s, and merges adjacent or overlapping holes. Call it in lineage order.
func (s *Shown) readHoles(ctx context.Context, tx *sql.Tx, p segment) error {
	return sqlite.EachRow(ctx, tx, "list holes",
		"SELECT max(lo, ?2 + 1) AS a, min(hi, ?3) AS z FROM hole WHERE branch = ?1 AND a <= z ORDER BY lo",
		[]any{p.branch, p.lo, p.hi}, func(rows *sql.Rows) error {
			var lo, hi int64
			if err := rows.Scan(&lo, &hi); err != nil {
				return err
			}

			if last := len(s.Holes) - 1; last >= 0 && lo-1 <= s.Holes[last][1] {
				s.Holes[last][1] = max(s.Holes[last][1], hi)
			} else {
				s.Holes = append(s.Holes, [2]int64{lo, hi})
			}
			return nil
		})
}
