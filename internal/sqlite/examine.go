package sqlite

import (
	"context"
	"fmt"
	"slices"

	lib "modernc.org/sqlite/lib"
)

// Examination is the result of Store.Examine.
type Examination struct {
	Bytes       int64
	Damage      string   // first problem found by the integrity check; empty if none
	Partly      bool     // the integrity check was stopped before it had read the whole file
	Version     int      // schema version
	Differs     []string // tables, indexes, views and triggers that are missing or differ; empty for an older version
	JournalMode string   // "wal", unless another program changed it
	Synchronous int      // PRAGMA synchronous on a connection with the writer's settings; 2 is FULL
	ForeignKeys bool     // PRAGMA foreign_keys on the same connection
	WallUS      int64    // wall clock or, if later, recorded time of the last transaction, in microseconds since 1970
}

// Examine compares the database with schema and checks its integrity. If the context reading is done first, the integrity
// check stops early and Partly is set. Examine changes nothing, but it holds a snapshot, so the WAL of a running node grows
// during the check.
func (s *Store) Examine(ctx, reading context.Context, schema Schema) (x Examination, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("examine %s: %w", s.path, err)
		}
	}()

	err = s.read.QueryRowContext(ctx, `SELECT max(wall_us, clock_us), (SELECT page_size FROM pragma_page_size) * (SELECT page_count FROM pragma_page_count),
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
		if x.Version == schema.Version && !slices.ContainsFunc(existing, o.equal) {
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
