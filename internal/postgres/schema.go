package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// The first keys of the advisory locks. They never change, because folds of different versions must exclude each other.
const (
	schemaLock    = 0x50535343
	partitionLock = 0x50535054 // the second key is the partition
)

// schema is one version of the PostgreSQL schema postrider.
type schema struct {
	upgrades []string // upgrades[i] leads from version i+1 to version i+2
	tables   []table
}

type table struct{ name, create string }

// A horizon in the future would discard all new events.
const horizonColumn = "horizon timestamptz CONSTRAINT horizon_is_in_the_past CHECK (horizon <= clock_timestamp())"

// Names are ASCII, so the collation "C" loses nothing. It is faster, and an operating system upgrade cannot invalidate
// its indexes.
//
// Version 2 adds columns but no table. A new table would lack the grants of the others, and would make
// pg_restore --clean fail for a dump of version 1.
var currentSchema = schema{
	upgrades: []string{
		`ALTER TABLE postrider.schema_version ADD ` + horizonColumn + `;
		ALTER TABLE IF EXISTS postrider.partitions ADD IF NOT EXISTS witnesses json NOT NULL DEFAULT '[]';
		ALTER TABLE IF EXISTS postrider.missing ADD IF NOT EXISTS exact boolean NOT NULL DEFAULT true`,
	},
	tables: []table{
		{"schema_version", `CREATE TABLE postrider.schema_version (version integer PRIMARY KEY, ` + horizonColumn + `);
			INSERT INTO postrider.schema_version VALUES (0)`},
		{"partitions", `CREATE TABLE postrider.partitions (
		tenant      text NOT NULL,
		partition   integer NOT NULL,
		owner       text NOT NULL,
		token       bigint NOT NULL,
		cursor      text NOT NULL,
		witnesses   json NOT NULL DEFAULT '[]',
		PRIMARY KEY (tenant, partition))`},
		{"missing", `CREATE TABLE postrider.missing (
		tenant      text COLLATE "C" NOT NULL,
		node        text COLLATE "C" NOT NULL,
		run         text COLLATE "C" NOT NULL,
		branch      text COLLATE "C" NOT NULL,
		from_lsn    bigint NOT NULL,
		to_lsn      bigint NOT NULL,
		partition   integer NOT NULL,
		expected    bigint NOT NULL,
		missing     bigint NOT NULL,
		accepted    boolean NOT NULL DEFAULT false,
		exact       boolean NOT NULL DEFAULT true,
		PRIMARY KEY (run, node, tenant, branch, from_lsn));
		CREATE INDEX missing_unaccepted ON postrider.missing (partition) WHERE NOT accepted`},
		{"events", `CREATE TABLE postrider.events (
		tenant      text COLLATE "C" NOT NULL,
		node        text COLLATE "C" NOT NULL,
		database    text NOT NULL,
		run         text COLLATE "C" NOT NULL,
		branch      text COLLATE "C" NOT NULL,
		lsn         bigint NOT NULL,
		step        bigint NOT NULL,
		type        text NOT NULL,
		subject     text NOT NULL,
		time        timestamptz NOT NULL,
		correlation text NOT NULL,
		data        json NOT NULL,
		PRIMARY KEY (run, node, tenant, branch, lsn));
		CREATE INDEX events_time ON postrider.events (time)`},
	},
}

func (s *schema) version() int { return len(s.upgrades) + 1 }

// installed describes what a database has of the schema.
type installed struct {
	exists  bool
	tables  []string
	version int // 0 without the table schema_version
}

// inspect fails if the database cannot be used with this schema.
func (s *schema) inspect(ctx context.Context, tx pgx.Tx) (in installed, err error) {
	var encoding, tables string
	err = tx.QueryRow(ctx, `SELECT current_setting('server_encoding'),
		EXISTS (SELECT FROM pg_namespace WHERE nspname = 'postrider'),
		(SELECT coalesce(string_agg(c.relname::text, ' '), '')
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = 'postrider' AND c.relname = ANY ($1::name[]))`,
		s.names()).Scan(&encoding, &in.exists, &tables)
	in.tables = strings.Fields(tables)
	if err == nil && slices.Contains(in.tables, "schema_version") {
		err = tx.QueryRow(ctx, "SELECT coalesce(max(version), 0) FROM postrider.schema_version").Scan(&in.version)
	}

	switch {
	case err != nil:
		return in, fmt.Errorf("read the schema postrider: %w", err)
	case encoding != "UTF8" && encoding != "SQL_ASCII": // SQL_ASCII stores any bytes
		return in, fmt.Errorf("the database has the encoding %s, which cannot hold all events; "+
			"create one with ENCODING 'UTF8'", encoding)
	case in.version > s.version():
		return in, fmt.Errorf("the schema postrider has version %d, and this program knows only version %d; upgrade it",
			in.version, s.version())
	case in.version == 0 && len(in.tables) > 0:
		return in, fmt.Errorf("the table postrider.%s exists, but the schema has no version; "+
			"finish restoring the schema, or drop the table", in.tables[0])
	}
	return in, nil
}

func (s *schema) names() (names []string) {
	for _, t := range s.tables {
		names = append(names, t.name)
	}
	return names
}

func (s *schema) isCurrent(in installed) bool {
	return in.version == s.version() && len(in.tables) == len(s.tables)
}

// migrate creates or upgrades the schema, and recreates tables that were dropped. It changes nothing, and so needs no
// privilege to create, if the schema is current.
func (s *schema) migrate(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock($1, 0)", schemaLock); err != nil {
		return fmt.Errorf("lock the schema postrider: %w", err)
	}
	in, err := s.inspect(ctx, tx)
	if err != nil || s.isCurrent(in) {
		return err
	}

	var statements []string
	if !in.exists { // IF NOT EXISTS would need the privilege even if an administrator has created the schema
		statements = append(statements, "CREATE SCHEMA postrider")
	}
	if in.version > 0 {
		statements = append(statements, s.upgrades[in.version-1:]...)
	}
	if err := execAll(ctx, tx, statements); err != nil {
		return err
	}

	if in, err = s.inspect(ctx, tx); err != nil {
		return err
	}
	statements = nil
	for _, t := range s.tables {
		if !slices.Contains(in.tables, t.name) {
			statements = append(statements, t.create)
		}
	}
	if len(statements) > 0 { // the cursors vouch for rows that are gone
		statements = append(statements, "UPDATE postrider.partitions SET cursor = ''")
	}
	return execAll(ctx, tx,
		append(statements, fmt.Sprintf("UPDATE postrider.schema_version SET version = %d", s.version())))
}

func execAll(ctx context.Context, tx pgx.Tx, statements []string) error {
	for _, statement := range statements {
		if _, err := tx.Exec(ctx, statement); err != nil {
			return fmt.Errorf("create or upgrade the schema postrider: %w", err)
		}
	}
	return nil
}

// errNoSchema means that the database does not have the current schema, although it should.
var errNoSchema = errors.New("the schema postrider is missing, incomplete or of an earlier version")

// require fails unless the schema is current.
func (s *schema) require(ctx context.Context, tx pgx.Tx) error {
	in, err := s.inspect(ctx, tx)
	if err == nil && !s.isCurrent(in) {
		return errNoSchema
	}
	return err
}
