// Package storetest is the fixture that the tests of executor, admin and query share. It sends inputs to a node's
// database, acts on it as an operator or a relay does, and checks its content. It takes no steps, because the tests inside
// package executor could not import it then; see executortest.
package storetest

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// Tester is the part of testing.TB that a Node needs. Property tests implement it too.
type Tester interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Node acts on the database of a node, for the tenant d. A method that returns no error ends the test instead.
type Node struct {
	T    Tester
	Name string

	// Store returns the open database, which changes when a test restarts the node.
	Store func() *sqlite.Store

	// Settle takes steps and routes inputs until no run has a due input.
	Settle func()
}

// Write runs a write unit.
func (n *Node) Write(unit sqlite.Unit) {
	n.T.Helper()
	if err := n.Store().Write(context.Background(), unit); err != nil {
		n.T.Fatalf("write: %v", err)
	}
}

// Exec executes one statement.
func (n *Node) Exec(query string, args ...any) {
	n.T.Helper()
	n.Write(func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, query, args...)
		return err
	})
}

// Value returns the result of a query as text, or "" for NULL or no row.
func (n *Node) Value(query string, args ...any) string {
	n.T.Helper()
	var s sql.NullString
	if err := n.Store().Get(context.Background(), query, args, &s); err != nil && !errors.Is(err, sql.ErrNoRows) {
		n.T.Fatalf("%s: %v", query, err)
	}
	return s.String
}

// WantValue checks the Value of a query.
func (n *Node) WantValue(query, want string) {
	n.T.Helper()
	if got := n.Value(query); got != want {
		n.T.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// Number returns the result of a query, which must have a row.
func (n *Node) Number(query string, args ...any) (v int64) {
	n.T.Helper()
	testkit.Must(n.T, n.Store().Get(context.Background(), query, args, &v))
	return v
}

// Column returns the values of a query with one column.
func (n *Node) Column(query string, args ...any) []string {
	n.T.Helper()
	list, err := sqlite.Column[string](context.Background(), n.Store(), query, query, args...)
	testkit.Must(n.T, err)
	return list
}

// RunID returns the row ID of a run.
func (n *Node) RunID(run string) int64 {
	n.T.Helper()
	return n.Number("SELECT id FROM run WHERE name = ?", run)
}

// Must checks the error of a call whose result the test does not need.
func (n *Node) Must(_ any, err error) {
	n.T.Helper()
	testkit.Must(n.T, err)
}

// Want compares two lists.
func (n *Node) Want(what string, got, want []string) {
	n.T.Helper()
	if !slices.Equal(got, want) {
		n.T.Errorf("%s:\n\t%s\nwant\n\t%s", what, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}
