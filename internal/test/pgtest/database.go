package pgtest

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"postrider/internal/test/testkit"
)

// Database is a database of a Server. Each method uses a new connection, so they also work after a restart.
type Database struct {
	Name   string
	URL    string // connects as User, with the password
	server *Server
}

// Database returns a database that may not exist yet.
func (s *Server) Database(name string) *Database {
	return &Database{name, fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", User, s.Password, s.Addr, name), s}
}

// CreateDatabase creates an empty database. The options are appended to the CREATE DATABASE statement.
func (s *Server) CreateDatabase(t testing.TB, options ...string) *Database {
	t.Helper()
	d := s.Database(fmt.Sprintf("test%d", s.databases.Add(1)))
	s.Database("postgres").Exec(t, "CREATE DATABASE "+d.Name+" "+strings.Join(options, " "))
	return d
}

// Exec runs one or more statements, and fails the test if any of them fails.
func (d *Database) Exec(t testing.TB, sql string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	must(t, d.exec(ctx, sql))
}

func (d *Database) exec(ctx context.Context, sql string) error {
	_, err := d.query(ctx, sql)
	return err
}

// Rows returns the result of a query in PostgreSQL's text format. Columns are separated by "|", and NULL is empty.
func (d *Database) Rows(t testing.TB, sql string) []string {
	t.Helper()
	rows, err := d.TryRows(sql)
	must(t, err)
	return rows
}

// TryRows is Rows for a query that may fail, for example because its table does not exist yet.
func (d *Database) TryRows(sql string) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	return d.query(ctx, sql)
}

func (d *Database) query(ctx context.Context, sql string) (rows []string, err error) {
	conn, err := pgx.Connect(ctx, d.URL)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%.200s: %w", sql, err)
	}
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, string(bytes.Join(row, []byte("|"))))
		}
	}
	return rows, nil
}

// Dump returns a backup of the database, made with pg_dump.
func (d *Database) Dump(t testing.TB) []byte {
	t.Helper()
	return d.run(t, nil, "pg_dump", "--format", "custom")
}

// Restore replaces the objects that are in a backup, in one transaction. Clients may stay connected. The options are
// passed to pg_restore.
func (d *Database) Restore(t testing.TB, dump []byte, options ...string) {
	t.Helper()
	d.run(t, dump, "pg_restore", append(options, "--clean", "--if-exists", "--single-transaction")...)
}

func (d *Database) run(t testing.TB, input []byte, program string, args ...string) []byte {
	t.Helper()
	cmd := d.server.command(program, append(args, "--dbname", d.URL)...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, &stderr)
	}
	return out
}
