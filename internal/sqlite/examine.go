package sqlite

import (
	"context"
	"fmt"
	"slices"

	lib "modernc.org/sqlite/lib"
)

// Examination is what a look at an open database finds.
type Examination struct {
	Bytes       int64
	Damage      string   // the first that was found; "": none
	Partly      bool     // time was up before all of the file was read
	Version     int      // of the schema
	Differs     []string // tables, indexes and views that are not as the schema has them, or missing
	JournalMode string   // wal, unless somebody changed it
	Synchronous int      // of a connection like the writer's: 2 is FULL
	ForeignKeys bool     // of a connection like the writer's
	WallUS      int64    // what the wall clock said at the last transaction
}

// Examine reads the file for damage until reading ends, and holds it against its schema. It changes nothing, but its snapshot
// keeps the log of a running node growing for as long as it reads.
func (s *Store) Examine(ctx, reading context.Context, schema Schema) (x Examination, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("examine %s: %w", s.path, err)
		}
	}()
	err = s.read.QueryRowContext(ctx, `SELECT wall_us, (SELECT page_size FROM pragma_page_size) * (SELECT page_count FROM pragma_page_count),
		(SELECT user_version FROM pragma_user_version) FROM meta WHERE id = 1`).Scan(&x.WallUS, &x.Bytes, &x.Version)
	if err != nil {
		return x, err
	}
	want, err := expectedObjects(ctx, schema.Text)
	if err != nil {
		return x, err
	}
	conn, err := s.read.Conn(ctx)
	if err != nil {
		return x, err
	}
	defer conn.Close()
	existing, err := readObjects(ctx, conn)
	if err != nil {
		return x, err
	}
	for _, o := range want {
		if !slices.ContainsFunc(existing, o.equal) {
			x.Differs = append(x.Differs, o.kind+" "+o.name)
		}
	}
	db := openPool(dsn(s.path, "ro", "&_busy_timeout=5000"+durableParams), 1)
	defer db.Close()
	err = db.QueryRowContext(ctx, `SELECT (SELECT journal_mode FROM pragma_journal_mode), (SELECT synchronous FROM pragma_synchronous),
		(SELECT foreign_keys FROM pragma_foreign_keys)`).Scan(&x.JournalMode, &x.Synchronous, &x.ForeignKeys)
	if err != nil {
		return x, err
	}
	err = db.QueryRowContext(reading, "PRAGMA quick_check(1)").Scan(&x.Damage)
	switch {
	case err == nil && x.Damage == "ok":
		x.Damage = ""
	case err != nil && reading.Err() != nil && ctx.Err() == nil:
		x.Partly, err = true, nil
	case resultCode(err)&0xff == lib.SQLITE_CORRUPT:
		x.Damage, err = err.Error(), nil
	}
	return x, err
}
