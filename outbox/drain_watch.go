package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
)

// Watch detects rewinds. A relay checks it before publishing each pending or requeued record. It holds one read
// connection until it is closed.
type Watch struct {
	conn *sql.Conn
	// version is prepared on conn and used directly, because database/sql would account for a third of the time.
	version     driver.Stmt
	rewinds     *sql.Stmt
	lastVersion int64
	lastRewinds int64
}

// Watch returns a new Watch. Its first call of Rewound reports rewinds that were committed after Watch returned.
func (o *Outbox) Watch(ctx context.Context) (*Watch, error) {
	conn, err := o.store.Reader().Conn(ctx)
	if err != nil {
		return nil, fmt.Errorf("watch for rewinds: %w", err)
	}

	w := &Watch{conn: conn}
	if err := w.prepare(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("watch for rewinds: %w", err), w.Close())
	}
	return w, nil
}

// prepare prepares the statements and reads the current number of rewinds.
func (w *Watch) prepare(ctx context.Context) error {
	err := w.conn.Raw(func(c any) error {
		stmt, err := c.(driver.ConnPrepareContext).PrepareContext(ctx, "PRAGMA data_version")
		if err == nil { // with an error, the driver returns a nil pointer in a non-nil interface
			w.version = stmt
		}
		return err
	})
	if err != nil {
		return err
	}

	w.rewinds, err = w.conn.PrepareContext(ctx, "SELECT rewinds FROM meta WHERE id = 1")
	if err != nil {
		return err
	}

	_, err = w.Rewound(ctx)
	return err
}

// Rewound reports whether any process has committed a rewind since the last call. It takes microseconds if nothing at
// all was committed. It ignores cancellation of ctx, because the driver would otherwise start a goroutine for every
// record that is sent.
func (w *Watch) Rewound(ctx context.Context) (bool, error) {
	ctx = context.WithoutCancel(ctx)
	version, err := w.dataVersion(ctx)
	if err != nil {
		return false, fmt.Errorf("read data version: %w", err)
	}
	if version == w.lastVersion {
		return false, nil
	}

	var rewinds int64
	if err := w.rewinds.QueryRowContext(ctx).Scan(&rewinds); err != nil {
		return false, fmt.Errorf("read rewind counter: %w", err)
	}

	moved := rewinds != w.lastRewinds
	w.lastVersion = version
	w.lastRewinds = rewinds
	return moved, nil
}

func (w *Watch) dataVersion(ctx context.Context) (version int64, err error) {
	var row [1]driver.Value
	err = w.conn.Raw(func(any) error {
		rows, err := w.version.(driver.StmtQueryContext).QueryContext(ctx, nil)
		if err != nil {
			return err
		}
		return errors.Join(rows.Next(row[:]), rows.Close())
	})
	if err != nil {
		return 0, err
	}
	return row[0].(int64), nil
}

// Close releases the connection.
func (w *Watch) Close() error {
	var errs []error
	if w.version != nil {
		errs = append(errs, w.conn.Raw(func(any) error { return w.version.Close() }))
	}
	if w.rewinds != nil {
		errs = append(errs, w.rewinds.Close())
	}
	return errors.Join(append(errs, w.conn.Close())...)
}
