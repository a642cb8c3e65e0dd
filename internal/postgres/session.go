package postgres

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/retry"
)

// batchSize is the most entries of the feed in one transaction. The fold also limits their size.
const batchSize = 4096

// session is the sink's work on one connection, under one lease.
type session struct {
	*Sink
	conn  *conn
	lease *lease
	// merging means that PostgreSQL may have some of the next events already, so they are looked up before they are copied.
	merging bool

	stored                         fold.Cursor // in the fold
	resumedAt, storedAt, checkedAt time.Time
}

// resume prepares the database and decides where in the feed to continue.
func (s *session) resume(ctx context.Context) (err error) {
	if err := s.conn.transact(ctx, s.schema.migrate); err != nil {
		return err
	}
	if s.lease, err = s.acquire(ctx, s.conn); err != nil {
		return err
	}
	s.reportFences(s.lease.fences)
	if len(s.lease.partitions) == 0 {
		return s.check(ctx)
	}
	cursor := s.lease.cursor()
	_, _, err = s.fold.Updates(ctx, cursor, 1)
	if errors.Is(err, fold.ErrForeignCursor) || errors.Is(err, fold.ErrCursorExpired) || errors.Is(err, fold.ErrInvalidCursor) {
		s.log.Info("cannot resume at PostgreSQL's cursor; starting from the beginning", "err", err)
		cursor, err = "", nil
	}
	switch {
	case err != nil:
	case len(s.fences) == 0:
		err = s.fold.SetSinkCursor(ctx, cursor)
	case cursor != s.cursor || cursor == "": // the fold's copy must not advance, and may have to go back
		err = s.fold.SetSinkCursor(ctx, "")
	}
	if err != nil {
		return err
	}
	select {
	case <-s.resumed:
		if cursor != s.cursor {
			s.log.Warn("the cursor in PostgreSQL is not the last one written; it was restored, or the reply to a commit was lost", "cursor", cursor, "expected", s.cursor)
		}
	default:
		close(s.resumed)
	}
	s.cursor, s.stored, s.merging = cursor, cursor, cursor == ""
	if cursor == "" {
		if err := s.recordMissing(ctx); err != nil {
			return err
		}
	}
	if err := s.recheckMissing(ctx); err != nil {
		return err
	}
	return s.check(ctx)
}

// follow writes the feed's updates as they come. It returns only with an error.
func (s *session) follow(ctx context.Context) (err error) {
	s.resumedAt = time.Now()
	var b *batch
	for err == nil {
		if b, err = s.step(ctx, b); err != nil {
			break
		}
		if time.Since(s.storedAt) >= s.timing.store {
			err = s.storeCursor(ctx)
		}
		if err == nil && time.Since(s.checkedAt) >= s.timing.check {
			err = s.check(ctx)
		}
		if err == nil && b == nil && !retry.Sleep(ctx, s.timing.poll) {
			err = ctx.Err()
		}
	}
	return err
}

// step writes the next batch, which is b unless that is nil. During a backlog, it reads the following one meanwhile and returns it.
func (s *session) step(ctx context.Context, b *batch) (following *batch, err error) {
	if b == nil && len(s.lease.partitions) > 0 {
		if b, err = s.read(ctx, s.cursor); err != nil {
			return nil, err
		}
	}
	if b != nil && b.next != s.cursor {
		var reader sync.WaitGroup
		var readErr error
		if b.readAhead {
			reader.Go(func() {
				readErr = recovered(func() (err error) {
					following, err = s.read(ctx, b.next)
					return err
				})
			})
		}
		err = recovered(func() error { return s.write(ctx, b) })
		if reader.Wait(); err != nil || readErr != nil {
			return nil, errors.Join(err, readErr)
		}
	}
	s.failures, s.timeouts, s.conn.timeout = 0, 0, s.timing.timeout
	s.reportProgress()
	return following, nil
}

// storeCursor lets retention proceed up to what PostgreSQL has. A fenced fold has skipped events, and must keep them.
func (s *session) storeCursor(ctx context.Context) error {
	if s.cursor == s.stored || len(s.fences) > 0 {
		return nil
	}
	if err := s.fold.SetSinkCursor(ctx, s.cursor); err != nil {
		return err
	}
	s.stored, s.storedAt = s.cursor, time.Now()
	return nil
}

// check notices a successor, a restore or an accepted loss even if there is nothing to write. It writes nothing itself.
func (s *session) check(ctx context.Context) error {
	var missing int64
	err := s.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		if err = s.schema.require(ctx, tx); err == nil {
			missing, err = countMissing(ctx, tx, s.lease.scope)
		}
		return err
	})
	if err == nil {
		s.checkedAt = time.Now()
		s.reportMissing(missing)
	}
	return err
}
