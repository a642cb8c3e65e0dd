package fold

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"time"

	"postrider/internal/record"
)

// History is one of several runs that have had the same name on one node. A name is used again after `runs rm`, or by
// another database with the same node name.
type History struct {
	Number int       // position among the histories of the name, from 1; older histories come first
	DB     string    // see Database.ID
	Branch string    // the live branch
	Newest time.Time // when the node recorded the last stored event; zero if none is stored
}

// AppendJSON appends {"history","db","branch","newest_at"} to dst.
func (h *History) AppendJSON(dst []byte) []byte {
	dst = strconv.AppendInt(append(dst, `{"history":`...), int64(h.Number), 10)
	dst = appendString(append(dst, `,"db":`...), h.DB)
	dst = appendString(append(dst, `,"branch":`...), h.Branch)
	if h.Newest.IsZero() {
		return append(dst, `,"newest_at":null}`...)
	}
	return append(record.AppendTime(append(dst, `,"newest_at":"`...), h.Newest.UnixMicro()), `"}`...)
}

// NoHistoryError is returned by ShowHistory for a number that the run name does not have. It wraps ErrNotFound.
type NoHistoryError struct{ Number, Histories int }

func (e *NoHistoryError) Error() string {
	return fmt.Sprintf("not found: there is no history %d; the fold has %d", e.Number, e.Histories)
}

// Unwrap returns ErrNotFound.
func (e *NoHistoryError) Unwrap() error { return ErrNotFound }

// selectHistory returns the segments of the history with the given number, or of the newest history if number is 0. It
// returns nil if the run has no live branch. If there are several histories, it lists them in s.
func (s *Shown) selectHistory(ctx context.Context, tx *sql.Tx, run int64, number int) ([]segment, error) {
	list, err := lineages(ctx, tx, run)
	if err != nil {
		return nil, err
	}

	list = slices.DeleteFunc(list, func(l lineage) bool { return !l.known })
	switch {
	case number < 0 || number > len(list):
		return nil, &NoHistoryError{number, len(list)}
	case len(list) == 0:
		return nil, nil
	case len(list) == 1:
		return list[0].segments, nil
	}

	// A restore opens a new live branch, so sorting by the root keeps the numbers stable.
	slices.SortStableFunc(list, func(a, b lineage) int { return cmp.Compare(a.segments[0].epoch, b.segments[0].epoch) })
	for i := range list {
		newest, err := list[i].newest(ctx, tx)
		if err != nil {
			return nil, err
		}

		s.Histories = append(s.Histories, History{
			Number: i + 1,
			DB:     list[i].owner,
			Branch: list[i].head().ulid,
			Newest: newest,
		})
	}

	s.History = number
	if number == 0 {
		s.History = newestHistory(s.Histories)
	}
	return list[s.History-1].segments, nil
}

// newestHistory returns the number of the history with the newest event. Within one database the order of the histories
// is certain, so times are compared only between databases.
func newestHistory(list []History) int {
	best := list[len(list)-1]
	seen := map[string]bool{}
	for _, h := range slices.Backward(list) {
		if seen[h.DB] || h.Newest.IsZero() {
			continue
		}

		seen[h.DB] = true
		if h.Newest.After(best.Newest) {
			best = h
		}
	}
	return best.Number
}

// newest returns when the node recorded the last stored event of the lineage, or the zero time if none is stored.
func (l *lineage) newest(ctx context.Context, tx *sql.Tx) (time.Time, error) {
	for _, p := range slices.Backward(l.segments) {
		var us sql.NullInt64
		err := tx.QueryRowContext(ctx, `
			SELECT (
				SELECT recorded_us
				FROM record
				WHERE branch = ? AND shown = 1 AND lsn > ? AND lsn <= ?
				ORDER BY lsn DESC
				LIMIT 1
			)`,
			p.branch, p.lo, p.hi).Scan(&us)
		if err != nil {
			return time.Time{}, err
		}
		if us.Valid {
			return time.UnixMicro(us.Int64).UTC(), nil
		}
	}
	return time.Time{}, nil
}
