package postgres

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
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
	// inserting means that row-level security applies to postrider.events, so PostgreSQL refuses COPY.
	inserting bool

	witnesses witnessSet
	horizon   horizon // the horizon as of the last transaction

	// stored is the cursor that was last stored in the fold.
	stored fold.Cursor

	resumedAt, storedAt, checkedAt time.Time
}

// resume prepares the database and decides where in the feed to continue.
func (s *session) resume(ctx context.Context) (err error) {
	err = s.conn.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.checkPolicies(ctx, tx); err != nil {
			return err
		}
		return s.schema.migrate(ctx, tx)
	})
	if err != nil {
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

	if s.resumed && cursor != s.cursor {
		s.log.Warn("the cursor in PostgreSQL is not the last one written; it was restored, or the reply to a commit was lost",
			"cursor", cursor, "expected", s.cursor)
	}
	s.resumed, s.cursor, s.stored, s.merging = true, cursor, cursor, cursor == ""
	return s.audit(ctx)
}

func (s *session) checkPolicies(ctx context.Context, tx pgx.Tx) error {
	secured, err := checkPolicies(ctx, tx, writeAccess, s.scope.tenant)
	s.inserting = slices.Contains(secured, "events")
	return err
}

// audit finds out what PostgreSQL lacks. It needs a witness first, so that a loss during the comparison is noticed too.
func (s *session) audit(ctx context.Context) error {
	err := s.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if s.cursor == "" {
			return nil
		}
		return s.loadWitnesses(ctx, tx)
	})
	if err == nil && len(s.witnesses.list) == 0 {
		err = s.findWitness(ctx)
	}
	if err == nil && s.cursor == "" {
		err = s.recordMissing(ctx)
	}
	if err == nil {
		err = s.recheckMissing(ctx)
	}
	if err != nil {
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
		if s.witnesses.needsNew || b == nil && len(s.witnesses.stored) > 1 {
			err = s.settleWitnesses(ctx)
		}
		if err == nil && time.Since(s.storedAt) >= s.timing.store {
			err = s.storeCursor(ctx)
		}
		if err == nil && time.Since(s.checkedAt) >= s.timing.check {
			err = s.check(ctx)
		}
		if err == nil {
			err = s.pause(ctx, b == nil)
		}
	}
	return err
}

// pause runs the check that retention is waiting for, if any. An idle sink waits for such a request until its next poll.
func (s *session) pause(ctx context.Context, idle bool) (err error) {
	requests := s.checks
	if len(s.fences) > 0 { // the fold cannot check the runs that it has lost to another
		requests = nil
	}

	var result chan error
	select {
	case result = <-requests:
	default:
		if !idle {
			return nil
		}
		select {
		case result = <-requests:
		case <-time.After(s.timing.poll):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	err = recovered(func() error { return s.check(ctx) })
	result <- err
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

// check notices a successor, a restore, a loss or its acceptance even if there is nothing to write.
func (s *session) check(ctx context.Context) error {
	var missing int64
	var inexact bool
	err := s.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		if err = s.schema.require(ctx, tx); err == nil {
			missing, inexact, err = countMissing(ctx, tx, s.lease.scope)
		}
		return err
	})
	if err == nil && s.witnesses.needsNew { // the horizon has passed the witness
		if err := s.settleWitnesses(ctx); err != nil {
			return err
		}
		return s.check(ctx)
	}
	if err == nil {
		s.checkedAt = time.Now()
		s.reportMissing(missing, inexact)
	}
	return err
}
