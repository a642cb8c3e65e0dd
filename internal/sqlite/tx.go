package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"

	lib "modernc.org/sqlite/lib"
)

// Tx is a unit's view of the write transaction. It is good only inside the unit. Its statements ignore that a context
// ends: a cancelled one would take the neighbours' with it.
type Tx struct {
	// NowUS is the recorded time of everything in this unit, in microseconds; within one boot it never goes back.
	NowUS int64
	// SteadyUS is what everything scheduled is compared with: microseconds that go on at the machine's pace, whatever is
	// done to the wall clock, also while no process runs. WallUS is what the wall clock says, for times that people give.
	SteadyUS, WallUS int64

	conn            *sql.Conn
	stmts           map[string]*sql.Stmt // of Query and Get
	execs           map[string]driver.Stmt
	args            []driver.NamedValue
	beforeStatement func(query string) error
	rows            []*sql.Rows // given out in this unit
	abortErr        error       // ended the whole transaction
	stmtFailed      bool        // a statement failed in this transaction
}

// checkStatement returns the error that prevents a unit's statement from running, if any.
func (tx *Tx) checkStatement(query string) error {
	if tx.abortErr != nil || tx.beforeStatement == nil { // after an abort, a statement would autocommit
		return tx.abortErr
	}
	return tx.beforeStatement(query)
}

func (tx *Tx) stmt(ctx context.Context, query string) (*sql.Stmt, error) {
	if err := tx.checkStatement(query); err != nil {
		return nil, err
	}
	if st := tx.stmts[query]; st != nil {
		return st, nil
	}
	st, err := tx.conn.PrepareContext(ctx, query)
	if err == nil {
		tx.stmts[query] = st
	}
	return st, err
}

// recordError notes that a statement failed, and whether SQLite may have rolled back the whole transaction. It returns
// err.
func (tx *Tx) recordError(err error) error {
	tx.stmtFailed = tx.stmtFailed || resultCode(err) != 0
	switch resultCode(err) & 0xff {
	case lib.SQLITE_FULL, lib.SQLITE_IOERR, lib.SQLITE_NOMEM, lib.SQLITE_BUSY, lib.SQLITE_INTERRUPT:
		tx.abortErr = err
	}
	if errors.Is(err, driver.ErrBadConn) {
		tx.abortErr = err
	}
	return err
}

// Exec runs one statement and returns how many rows it changed and the last rowid it inserted. Statements are prepared
// once and kept: query must come from a small fixed set.
func (tx *Tx) Exec(ctx context.Context, query string, args ...any) (changed, lastID int64, err error) {
	if err := tx.checkStatement(query); err != nil {
		return 0, 0, err
	}
	res, err := tx.exec(uncancelled(ctx), query, args)
	if err != nil {
		return 0, 0, tx.recordError(err)
	}
	changed, err = res.RowsAffected()
	if err != nil {
		return 0, 0, err
	}
	lastID, err = res.LastInsertId()
	return changed, lastID, err
}

// exec calls the driver directly and reuses one argument slice; database/sql would allocate one per statement.
func (tx *Tx) exec(ctx context.Context, query string, args []any) (res driver.Result, err error) {
	tx.args = slices.Grow(tx.args[:0], len(args))[:len(args)]
	defer clear(tx.args)
	for i, arg := range args {
		tx.args[i].Ordinal = i + 1
		if tx.args[i].Value, err = driver.DefaultParameterConverter.ConvertValue(arg); err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}
	}
	err = tx.conn.Raw(func(c any) (err error) {
		st := tx.execs[query]
		if st == nil {
			if st, err = c.(driver.ConnPrepareContext).PrepareContext(ctx, query); err != nil {
				return err
			}
			tx.execs[query] = st
		}
		res, err = st.(driver.StmtExecContext).ExecContext(ctx, tx.args)
		return err
	})
	return res, err
}

// Query runs one query; the caller closes the rows before its next statement. What it leaves open ends with the unit.
func (tx *Tx) Query(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	ctx = uncancelled(ctx)
	st, err := tx.stmt(ctx, query) //nolint:sqlclosecheck // cached until the connection closes
	if err != nil {
		return nil, err
	}
	rows, err := st.QueryContext(ctx, args...)
	if err != nil {
		return nil, tx.recordError(err)
	}
	if len(tx.rows) >= 16 && len(tx.rows) == cap(tx.rows) { // a unit may query often
		tx.rows = slices.DeleteFunc(tx.rows, func(r *sql.Rows) bool {
			_, err := r.Columns()
			return err != nil // closed
		})
	}
	tx.rows = append(tx.rows, rows)
	return rows, nil
}

// Get scans the first row of a query into dest; sql.ErrNoRows when there is none.
func (tx *Tx) Get(ctx context.Context, query string, args []any, dest ...any) error {
	ctx = uncancelled(ctx)
	st, err := tx.stmt(ctx, query) //nolint:sqlclosecheck // cached until the connection closes
	if err != nil {
		return err
	}
	return tx.recordError(st.QueryRowContext(ctx, args...).Scan(dest...))
}

// endUnit closes what the unit left open: open rows hold a snapshot and keep the connection from closing.
func (tx *Tx) endUnit() {
	for i, rows := range tx.rows {
		_ = rows.Close() // its error is the statement's, which the unit could have seen
		tx.rows[i] = nil
	}
	tx.rows = tx.rows[:0]
}

// close closes the statements. database/sql does not, for those of one pinned connection, and SQLite keeps a connection
// with its locks and files for as long as one is left.
func (tx *Tx) close() error {
	tx.endUnit()
	var errs []error
	for _, st := range tx.stmts {
		errs = append(errs, st.Close())
	}
	for _, st := range tx.execs {
		errs = append(errs, st.Close())
	}
	clear(tx.stmts)
	clear(tx.execs)
	return errors.Join(errs...)
}

func uncancelled(ctx context.Context) context.Context {
	if ctx.Done() == nil {
		return ctx
	}
	return context.WithoutCancel(ctx)
}
