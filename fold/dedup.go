package fold

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// insert stores a record unless it is a duplicate. The common case, a new key, takes one statement and no hashing.
func (b *batch) insert(ctx context.Context, tx *sqlite.Tx, branch int64, r *record.Record) (added bool, err error) {
	n, _, err := tx.Exec(ctx, insertRecord+" ON CONFLICT (branch, lsn) WHERE shown = 1 DO NOTHING", columns(tx, branch, r, true)...)
	if err != nil {
		return false, err
	}
	if n == 1 {
		b.result.Stored++
		return true, nil
	}
	return b.insertVersion(ctx, tx, branch, r)
}

const insertRecord = `INSERT INTO record
	(branch, lsn, prevlsn, shown, mark, step, occurred_us, recorded_us, arrived_us, type, subject, correlation, causation, trace, data)
	VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`

func columns(tx *sqlite.Tx, branch int64, r *record.Record, shown bool) []any {
	data := r.Data
	if data == nil {
		data = []byte("null") // the wire form of absent data; a nil slice would bind SQL NULL
	}
	return []any{branch, r.LSN, r.PrevLSN, bit(shown), bit(r.IsMark()), r.Step, r.Occurred, r.Recorded, tx.NowUS,
		r.Type, r.Subject, r.Correlation, r.Causation, r.Trace, data}
}

func bit(v bool) int64 {
	if v {
		return 1
	}
	return 0
}

// rank orders the versions stored under one key; the lowest is shown. An event ranks before a mark. A version is
// identified by its content hash and its prevlsn, which the hash does not cover.
type rank struct {
	mark    bool
	hash    [32]byte
	prevLSN int64
}

func (s rank) before(t rank) bool {
	if s.mark != t.mark {
		return t.mark
	}
	if s.hash != t.hash {
		return string(s.hash[:]) < string(t.hash[:])
	}
	return s.prevLSN < t.prevLSN
}

func rankOf(r *record.Record) rank {
	return rank{r.IsMark(), record.ContentHash(r), r.PrevLSN}
}

// insertVersion handles a key that already exists. A duplicate adds nothing. Any other version is stored, and the one with
// the lowest rank is shown.
func (b *batch) insertVersion(ctx context.Context, tx *sqlite.Tx, branch int64, r *record.Record) (added bool, err error) {
	stored, shownID, err := storedRanks(ctx, tx, branch, r.LSN)
	if err != nil {
		return false, err
	}
	own := rankOf(r)
	first, records := true, 0
	for _, s := range stored {
		if s == own {
			b.result.Duplicates++
			return false, nil
		}
		first = first && own.before(s)
		records += int(1 - bit(s.mark))
	}
	if first {
		if _, _, err := tx.Exec(ctx, "UPDATE record SET shown = 0 WHERE id = ?", shownID); err != nil {
			return false, err
		}
	}
	if _, _, err := tx.Exec(ctx, insertRecord, columns(tx, branch, r, first)...); err != nil {
		return false, err
	}
	if own.mark || records == 0 {
		b.result.Marks++
		return true, nil
	}
	b.result.Conflicts++
	b.conflicts = append(b.conflicts, conflict{branchName{r.Node, r.Key}, r.LSN})
	return true, nil
}

// storedRanks returns the ranks of all versions stored under one key.
func storedRanks(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) (list []rank, shownID int64, err error) {
	rows, err := tx.Query(ctx, `SELECT id, shown, prevlsn, occurred_us, type, subject, data FROM record WHERE branch = ?1 AND lsn = ?2 AND shown = 1
		UNION ALL SELECT id, shown, prevlsn, occurred_us, type, subject, data FROM record WHERE branch = ?1 AND lsn = ?2 AND shown = 0`, branch, lsn)
	if err != nil {
		return nil, 0, err
	}
	defer rows.Close()
	for rows.Next() {
		r := record.Record{Kind: record.Event}
		var id, shown int64
		if err := rows.Scan(&id, &shown, &r.PrevLSN, &r.Occurred, &r.Type, &r.Subject, &r.Data); err != nil {
			return nil, 0, err
		}
		if shown == 1 {
			shownID = id
		}
		list = append(list, rankOf(&r))
	}
	return list, shownID, rows.Err()
}
