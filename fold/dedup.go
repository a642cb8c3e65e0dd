package fold

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// insert adds a record unless it is there already. The usual case, a new key, costs one statement and no hash.
func (b *batch) insert(ctx context.Context, tx *sqlite.Tx, branch int64, r *record.Record) (added bool, err error) {
	n, _, err := tx.Exec(ctx, insertRecord+" ON CONFLICT (branch, lsn) WHERE shown = 1 DO NOTHING", columns(tx, branch, r, true)...)
	if err != nil {
		return false, err
	}
	if n == 1 {
		b.result.Stored++
		return true, nil
	}
	return b.beside(ctx, tx, branch, r)
}

const insertRecord = `INSERT INTO record
	(branch, lsn, prevlsn, shown, mark, step, occurred_us, recorded_us, arrived_us, type, subject, correlation, causation, trace, data)
	VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`

func columns(tx *sqlite.Tx, branch int64, r *record.Record, shown bool) []any {
	data := r.Data
	if data == nil {
		data = []byte("null") // as it would have travelled; a nil slice would bind NULL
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

// standing orders the contents of one key: the least of all that came is shown. A record stands before a mark. Content
// is what the hash says and the place in the lineage, which the hash does not cover.
type standing struct {
	mark    bool
	hash    [32]byte
	prevLSN int64
}

func (s standing) before(t standing) bool {
	if s.mark != t.mark {
		return t.mark
	}
	if s.hash != t.hash {
		return string(s.hash[:]) < string(t.hash[:])
	}
	return s.prevLSN < t.prevLSN
}

func standingOf(r *record.Record) standing {
	return standing{r.IsMark(), record.ContentHash(r), r.PrevLSN}
}

// beside handles a key that is taken: a duplicate adds nothing; anything else is kept, and what stands first is shown.
func (b *batch) beside(ctx context.Context, tx *sqlite.Tx, branch int64, r *record.Record) (added bool, err error) {
	there, shownID, err := contents(ctx, tx, branch, r.LSN)
	if err != nil {
		return false, err
	}
	own := standingOf(r)
	first, records := true, 0
	for _, s := range there {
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

// contents reads everything that is stored under one key.
func contents(ctx context.Context, tx *sqlite.Tx, branch, lsn int64) (list []standing, shownID int64, err error) {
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
		list = append(list, standingOf(&r))
	}
	return list, shownID, rows.Err()
}
