package fold

import (
	"context"
	"database/sql"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

const headsCursorSQL = `
	SELECT n.name, c.epoch, c.seq, c.db
	FROM cursor c
	JOIN node n ON n.id = c.node
	WHERE c.tenant = ? AND c.part = ?`

// listHeadsCursors returns the cursors of a partition. The nodes that have shipped the most come first.
func (f *Fold) listHeadsCursors(ctx context.Context, p partition) (list []control.Cursor, err error) {
	err = sqlite.EachRow(ctx, f.store, "list cursors", headsCursorSQL+" ORDER BY c.seq DESC", []any{p.tenant, p.part},
		func(rows *sql.Rows) error {
			var c control.Cursor
			err := rows.Scan(&c.Node, &c.Epoch, &c.Seq, &c.DB)
			list = append(list, c)
			return err
		})
	return list, err
}

// readHeadsCursor returns the zero cursor if the fold has none.
func (f *Fold) readHeadsCursor(ctx context.Context, key listingKey) (c control.Cursor, err error) {
	err = sqlite.EachRow(ctx, f.store, "read cursor", headsCursorSQL+" AND n.name = ?",
		[]any{key.tenant, key.part, key.node},
		func(rows *sql.Rows) error {
			return rows.Scan(&c.Node, &c.Epoch, &c.Seq, &c.DB)
		})
	return c, err
}
