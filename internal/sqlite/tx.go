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

// Tx is a unit's view of the write transaction. It is valid only while the unit runs. Its methods ignore context
// cancellation, because interrupting a statement would also roll back the other units in the transaction.
type Tx struct {
	// NowUS is the recorded time, which timestamps everything that this unit writes, in microseconds since 1970. It follows
	// the wall clock, and absorbs backward steps of up to two hours within one boot. Never order or schedule by it.
	NowUS int64
	// SteadyUS is the steady time in microseconds, which all scheduling uses. It advances with the machine's uptime, even
	// while no process is running, and ignores wall clock adjustments. Only the time across a reboot is measured by the wall
	// clock; see Downtime. WallUS is the wall clock in microseconds since 1970, for comparison with times that users specify.
	// It is accurate to 10 ms, and WallUS - SteadyUS is exactly Store.WallOffsetUS.
	SteadyUS, WallUS int64

	// clock is the state at this transaction, or else at the last one on this connection, committed or not.
	clock clockState

	clockCurrent bool // false: the next transaction must read meta

	conn            *sql.Conn
	stmts           map[string]*sql.Stmt // statements cached by Query and Get
	execs           map[string]driver.Stmt
	args            []driver.NamedValue
	beforeStatement func(query string) error
	rows            []*sql.Rows // returned by Query during the current unit
	afterCommit     []func()    // the callbacks of the current unit
	notices         *noticeLog
	abortErr        error // the error that aborted the whole transaction
	stmtFailed      bool  // a statement failed in this transaction

	// Memo lets a turn's unit leave a value for the next turn. The writer resets it at the start of a transaction, after a
	// rollback, and after any other unit.
	Memo any

	// These are for the statements of apps.
	handle   *handle
	guard    guard
	appStmts map[string]driver.Stmt // nil until the guard is installed
}

// AfterCommit calls f if this run of the unit is committed. f runs on the writer's goroutine, before any Write of the
// transaction returns and before the next unit starts, so it must not block.
func (tx *Tx) AfterCommit(f func()) { tx.afterCommit = append(tx.afterCommit, f) }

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

// Exec runs one statement and returns the number of rows changed and the last inserted rowid. Statements are prepared once
// and cached, so query must come from a small fixed set.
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

// Query runs a query. The caller must close the rows before running another statement. Rows that are still open when the
// unit returns are closed automatically.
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
	if len(tx.rows) >= 16 && len(tx.rows) == cap(tx.rows) { // a unit may run many queries, so drop the closed rows
		tx.rows = slices.DeleteFunc(tx.rows, func(r *sql.Rows) bool {
			_, err := r.Columns()
			return err != nil // closed
		})
	}
	tx.rows = append(tx.rows, rows)
	return rows, nil
}

// QueryContext is Query under the name that Querier requires.
func (tx *Tx) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	return tx.Query(ctx, query, args...)
}

// Get scans the first row of a query into dest. It returns sql.ErrNoRows if there is no row.
func (tx *Tx) Get(ctx context.Context, query string, args []any, dest ...any) error {
	ctx = uncancelled(ctx)
	st, err := tx.stmt(ctx, query) //nolint:sqlclosecheck // cached until the connection closes
	if err != nil {
		return err
	}
	return tx.recordError(st.QueryRowContext(ctx, args...).Scan(dest...))
}

// endUnit closes any rows that the unit left open. Open rows hold a snapshot and prevent the connection from closing.
func (tx *Tx) endUnit() {
	for i, rows := range tx.rows {
		_ = rows.Close() // any error belongs to the statement, and the unit could have checked it
		tx.rows[i] = nil
	}
	tx.rows = tx.rows[:0]
}

// close closes the cached statements. database/sql does not close statements prepared on a pinned connection, and SQLite
// keeps a connection's locks and files open while any statement remains.
func (tx *Tx) close() error {
	tx.endUnit()
	tx.closeAppStatements()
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
