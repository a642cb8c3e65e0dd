package sqlite

import (
	"context"
	"database/sql"
	"errors"
)

// Snapshot is a read transaction whose statements are cached like those of Store.Query. Compiling a short query takes much
// longer than running it. A query must not be run again while its rows are open.
type Snapshot struct {
	store    *Store
	tx       *sql.Tx
	stmts    map[string]*sql.Stmt
	uncached []string
}

// Snapshot calls read in one read transaction, so that all of its queries see the same data.
func (s *Store) Snapshot(ctx context.Context, read func(*Snapshot) error) error {
	snap := &Snapshot{store: s, stmts: map[string]*sql.Stmt{}}
	err := func() (err error) {
		if snap.tx, err = s.read.BeginTx(ctx, &sql.TxOptions{ReadOnly: true}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, snap.tx.Rollback()) }()
		return read(snap)
	}()
	// Caching a statement needs a connection. Waiting for one while holding another could exhaust the pool.
	for _, query := range snap.uncached {
		if err == nil {
			_, err = s.prepared(ctx, query) //nolint:sqlclosecheck // Store.Close closes cached statements
		}
	}
	return err
}

func (s *Snapshot) stmt(ctx context.Context, query string) (st *sql.Stmt, err error) {
	if st = s.stmts[query]; st != nil {
		return st, nil
	}
	if cached, ok := s.store.stmts.Load(query); ok {
		st = s.tx.StmtContext(ctx, cached.(*sql.Stmt))
	} else if st, err = s.tx.PrepareContext(ctx, query); err != nil {
		return nil, err
	} else {
		s.uncached = append(s.uncached, query)
	}
	s.stmts[query] = st
	return st, nil
}

// QueryContext is like sql.Tx.QueryContext. Cancellation ends the transaction but does not interrupt a running query, which
// would cost a goroutine for each query.
func (s *Snapshot) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	st, err := s.stmt(ctx, query) //nolint:sqlclosecheck // the transaction closes its statements
	if err != nil {
		return nil, err
	}
	return st.QueryContext(context.WithoutCancel(ctx), args...)
}

// QueryRowContext is like sql.Tx.QueryRowContext. See QueryContext.
func (s *Snapshot) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	st, err := s.stmt(ctx, query) //nolint:sqlclosecheck // the transaction closes its statements
	if err != nil {
		return s.tx.QueryRowContext(ctx, query, args...) // reports the error; a Row cannot be constructed otherwise
	}
	return st.QueryRowContext(context.WithoutCancel(ctx), args...)
}

// ReadTx is a read transaction: a *Snapshot or a *sql.Tx.
type ReadTx interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}
