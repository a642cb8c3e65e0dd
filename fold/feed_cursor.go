package fold

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"postrider/internal/sqlite"
)

var (
	// ErrInvalidCursor means that a text is not a cursor.
	ErrInvalidCursor = errors.New("not a cursor")
	// ErrForeignCursor means that a cursor is from another fold database, or from this one before it was replaced by a
	// backup.
	ErrForeignCursor = errors.New("the cursor is not from this fold database")
	// ErrCursorExpired means that retention has deleted events that follow a cursor.
	ErrCursorExpired = errors.New("the cursor has expired")
)

// Cursor is a position in the change feed of one fold database. Store it as text, and treat it as opaque. The empty
// cursor is the start of the feed.
type Cursor string

// position is a parsed Cursor.
type position struct {
	feed string // feed.name
	seq  int64
	// stamp depends on when the entry was written, so a database that was rolled back and has reached seq again has
	// another. Up to feed.start_seq it is the stamp of that entry: the cursor expires when retention next removes an
	// entry.
	stamp uint32
}

func stamp(seq, steadyUS int64) uint32 {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], uint64(seq))
	binary.BigEndian.PutUint64(b[8:], uint64(steadyUS))
	return crc32.ChecksumIEEE(b[:])
}

func (p position) cursor() Cursor {
	b := append(append(make([]byte, 0, 48), p.feed...), '-')
	b = append(strconv.AppendInt(b, p.seq, 10), '-')
	return Cursor(strconv.AppendUint(b, uint64(p.stamp), 16))
}

func (c Cursor) parse() (position, error) {
	parts := strings.SplitN(strings.TrimSpace(string(c)), "-", 3)
	if len(parts) == 3 && parts[0] != "" {
		seq, seqErr := strconv.ParseUint(parts[1], 10, 63)
		stamp, stampErr := strconv.ParseUint(parts[2], 16, 32)
		if seqErr == nil && stampErr == nil {
			return position{parts[0], int64(seq), uint32(stamp)}, nil
		}
	}
	return position{}, fmt.Errorf("%.60q is %w", string(c), ErrInvalidCursor)
}

// feedState is the row of table feed.
type feedState struct {
	name                                 string
	lastSeq, startSeq, startUS, sweptSeq int64
	sinkSeq                              sql.NullInt64
}

func readFeedState(ctx context.Context, tx sqlite.Querier) (s feedState, err error) {
	var version int
	if err := sqlite.GetRow(ctx, tx, "PRAGMA user_version", nil, &version); err != nil {
		return s, err
	}
	if version < feedVersion { // the upgrade would number the entries differently
		return s, fmt.Errorf("%w, which has no change feed", sqlite.ErrOlder)
	}

	err = sqlite.GetRow(ctx, tx,
		"SELECT name, last_seq, start_seq, start_us, swept_seq, sink_seq FROM feed WHERE id = 1", nil,
		&s.name, &s.lastSeq, &s.startSeq, &s.startUS, &s.sweptSeq, &s.sinkSeq)
	return s, err
}

// at returns the position of an entry that was written at steadyUS.
func (s *feedState) at(seq, steadyUS int64) position {
	if seq <= s.startSeq {
		return position{s.name, seq, stamp(s.startSeq, s.startUS)}
	}
	return position{s.name, seq, stamp(seq, steadyUS)}
}

// lookUp returns the position of an entry, or the zero position if the feed has not reached seq.
func (s *feedState) lookUp(ctx context.Context, tx sqlite.Querier, seq int64) (position, error) {
	if seq > s.lastSeq {
		return position{}, nil
	}

	var steadyUS int64
	err := sqlite.GetRow(ctx, tx,
		"SELECT coalesce((SELECT steady_us FROM change WHERE seq >= ? ORDER BY seq LIMIT 1), 0)", []any{seq}, &steadyUS)
	return s.at(seq, steadyUS), err
}

// resolve returns the sequence number of a cursor, if the feed has all entries after it.
func (s *feedState) resolve(ctx context.Context, tx sqlite.Querier, c Cursor) (int64, error) {
	if c == "" {
		return 0, nil
	}

	p, err := c.parse()
	if err != nil {
		return 0, err
	}
	if p.feed != s.name {
		return 0, fmt.Errorf("%w: it names database %.20q, and this is %q", ErrForeignCursor, p.feed, s.name)
	}

	own, err := s.lookUp(ctx, tx, p.seq)
	if err != nil {
		return p.seq, err
	}

	switch {
	case own == p:
		return p.seq, nil
	case p.seq < s.startSeq:
		return 0, fmt.Errorf("%w: retention has deleted events that follow it", ErrCursorExpired)
	}
	return 0, fmt.Errorf("%w as it is now: the file was replaced by an older copy, or the cursor is mistyped",
		ErrForeignCursor)
}
