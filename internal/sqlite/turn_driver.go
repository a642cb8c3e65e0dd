package sqlite

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"io"
	"reflect"
	"slices"

	lib "modernc.org/sqlite/lib"
)

// This file is a database/sql driver whose transactions are turns, so that an app gets a real sql.Tx. A query's rows are
// read at once. So no cursor outlives a turn, and no Scanner or Valuer of the app runs while the connection is in use.

// maxAppStatements limits the cache of an app's statements, whose texts may vary without bound.
const maxAppStatements = 256

var errNotYours = errors.New("do not call Commit or Rollback; the transaction commits if its function returns no error")

// openTurnPool returns the pool whose BeginTx takes a turn from its context.
func openTurnPool() *sql.DB {
	db := sql.OpenDB(turnConnector{})
	db.SetMaxIdleConns(128)
	return db
}

type turnConnector struct{}

func (turnConnector) Connect(context.Context) (driver.Conn, error) { return &turnConn{}, nil }
func (turnConnector) Driver() driver.Driver                        { return &ownDriver }

// turnConn is both a connection and its transaction.
type turnConn struct{ t *Turn }

func (c *turnConn) BeginTx(ctx context.Context, _ driver.TxOptions) (driver.Tx, error) {
	c.t = ctx.Value(turnKey{}).(*Turn)
	return c, nil
}

func (*turnConn) Begin() (driver.Tx, error) { return nil, errors.ErrUnsupported }
func (*turnConn) Close() error              { return nil }
func (c *turnConn) Commit() error           { return c.Rollback() }

func (c *turnConn) Rollback() error {
	t := c.t
	c.t = nil // an idle connection must not keep the turn's rows
	return t.Fail(errNotYours)
}

func (c *turnConn) ExecContext(_ context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	return c.t.execute(appStatement{query: query, args: args})
}

func (c *turnConn) QueryContext(_ context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	r, err := c.t.execute(appStatement{query: query, args: args, hasRows: true})
	return &appRows{columns: r.columns, left: r.rows}, err
}

func (c *turnConn) Prepare(query string) (driver.Stmt, error) { return turnStmt{c, query}, nil }

// turnStmt has only a text, because the connection caches every statement anyway.
type turnStmt struct {
	c     *turnConn
	query string
}

func (turnStmt) Close() error                               { return nil }
func (turnStmt) NumInput() int                              { return -1 }
func (turnStmt) Exec([]driver.Value) (driver.Result, error) { return nil, errors.ErrUnsupported }
func (turnStmt) Query([]driver.Value) (driver.Rows, error)  { return nil, errors.ErrUnsupported }

func (s turnStmt) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return s.c.ExecContext(ctx, s.query, args)
}

func (s turnStmt) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.c.QueryContext(ctx, s.query, args)
}

// appStatement is one use of an app's statement.
type appStatement struct {
	query   string
	args    []driver.NamedValue
	hasRows bool
}

// appResult is everything that an app learns from a statement that succeeds.
type appResult struct {
	lastID, changed int64
	columns         []string
	rows            [][]driver.Value
}

func (r appResult) LastInsertId() (int64, error) { return r.lastID, nil }
func (r appResult) RowsAffected() (int64, error) { return r.changed, nil }

type appRows struct {
	columns []string
	left    [][]driver.Value
}

func (r *appRows) Columns() []string { return slices.Clone(r.columns) }
func (*appRows) Close() error        { return nil }

func (r *appRows) Next(dest []driver.Value) error {
	if len(r.left) == 0 {
		return io.EOF
	}
	copy(dest, r.left[0])
	r.left = r.left[1:]
	return nil
}

// execute runs a statement, and remembers it for a rerun of the group. An ordinary error undoes only that statement.
func (t *Turn) execute(s appStatement) (result appResult, err error) {
	for i, arg := range s.args {
		if b, ok := arg.Value.([]byte); ok { // the app may reuse its buffer
			s.args[i].Value = bytes.Clone(b)
		}
	}

	err = t.use(func(tx *Tx) error {
		first, err := tx.executeForApp(s)
		result = first
		t.repeats = append(t.repeats, func(tx *Tx) bool {
			again, againErr := tx.executeForApp(s)
			return sameError(againErr, err) && reflect.DeepEqual(again, first)
		})

		switch {
		case err == nil:
			return nil
		case tx.handle.interrupted.Load():
			t.err = ErrTooSlow
		case tx.abortErr != nil, IsDamage(err), !tx.handle.inTransaction():
			t.err = asDiskFull(err)
		}
		return cmp.Or(t.err, err)
	})
	return result, err
}

// executeForApp runs a statement under the guard.
func (tx *Tx) executeForApp(s appStatement) (result appResult, err error) {
	err = tx.guard.during(func() error {
		return tx.conn.Raw(func(c any) error {
			st, err := tx.prepareForApp(c.(driver.Conn), s.query)
			if err != nil {
				return err
			}

			if s.hasRows {
				result, err = queryAll(st, s.args)
			} else {
				result, err = execOnce(st, s.args)
			}
			return err
		})
	})

	switch {
	case err == nil:
		return result, nil
	case IsConstraint(err):
		err = constraintError{err}
	case resultCode(err)&0xff != lib.SQLITE_INTERRUPT: // which says nothing about the store's health
		err = tx.recordError(err)
	}
	return appResult{}, err
}

func execOnce(st driver.Stmt, args []driver.NamedValue) (r appResult, err error) {
	done, err := st.(driver.StmtExecContext).ExecContext(context.Background(), args)
	if err != nil {
		return r, err
	}
	if done == nil { // the text has no statement
		return r, nil
	}

	if r.lastID, err = done.LastInsertId(); err != nil {
		return r, err
	}
	r.changed, err = done.RowsAffected()
	return r, err
}

func queryAll(st driver.Stmt, args []driver.NamedValue) (r appResult, err error) {
	rows, err := st.(driver.StmtQueryContext).QueryContext(context.Background(), args)
	if err != nil {
		return r, err
	}

	r.columns = rows.Columns()
	for err == nil {
		row := make([]driver.Value, len(r.columns))
		if err = rows.Next(row); err == nil {
			r.rows = append(r.rows, row)
		}
	}

	closeErr := rows.Close()
	if errors.Is(err, io.EOF) {
		return r, closeErr
	}
	return r, err
}

func (tx *Tx) prepareForApp(c driver.Conn, query string) (driver.Stmt, error) {
	if st := tx.appStmts[query]; st != nil {
		return st, nil
	}
	if len(tx.appStmts) >= maxAppStatements {
		tx.closeAppStatements()
	}

	st, err := c.Prepare(query)
	if err != nil {
		return nil, err
	}
	tx.appStmts[query] = st
	return st, nil
}

func (tx *Tx) closeAppStatements() {
	for _, st := range tx.appStmts {
		_ = st.Close() // this only repeats the error of the statement's last use
	}
	clear(tx.appStmts)
}

// ErrConstraint matches the error of an app's statement or transaction that violates a constraint.
var ErrConstraint = errors.New("constraint failed")

type constraintError struct{ error }

func (e constraintError) Is(target error) bool { return target == ErrConstraint }
func (e constraintError) Unwrap() error        { return e.error }

// DescribeConstraint returns SQLite's own text for an ErrConstraint, which has names but no values.
func DescribeConstraint(err error) string {
	if violation, ok := errors.AsType[constraintError](err); ok {
		return violation.Error()
	}
	return ErrConstraint.Error()
}
