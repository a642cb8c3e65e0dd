package executor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/executor/internal/history"
	"postrider/executor/internal/runstate"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// damageRetry is how long a run waits after damage made its claim or commit fail.
const damageRetry = time.Minute

// stopDamagedRun stops a run that hit damage in the database, and records that for the health checks. c is its claim,
// or nil if the claim itself failed.
//
// A run whose state is unreadable is paused, because it needs a rewind. Other damage is in a page that runs share, such
// as the last one of a table. The run then only waits, so that it continues by itself after a salvage.
func (e *Executor) stopDamagedRun(ctx context.Context, run int64, w *worker, c *claim, cause error) error {
	ctx = context.WithoutCancel(ctx)

	var checkpoint int64
	err := e.store.Get(ctx, "SELECT b.head_id FROM run r JOIN branch b ON b.id = r.live WHERE r.id = ?",
		[]any{run}, &checkpoint)
	if err != nil {
		return fmt.Errorf("stop run %d: %w", run, errors.Join(cause, err))
	}
	unreadable := sqlite.IsDamage(history.CheckState(ctx, e.store, checkpoint))

	var token any
	if c != nil {
		token = c.token
	}
	var stopped claim
	stop := func(pause bool) error {
		return e.write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
			s := &stopped
			if err := readDamagedRun(ctx, tx, s, run, token, checkpoint); err != nil {
				return err
			}

			reason := fmt.Sprintf("the database is damaged, so step %d cannot be taken", s.step+1)
			detail := reason + ": " + cause.Error()
			err = runstate.Postpone(ctx, tx, run, detail, tx.SteadyUS+damageRetry.Microseconds())
			if err == nil && pause {
				err = pauseRun(ctx, tx, s, reason)
			}
			if err != nil {
				return err
			}
			return outbox.NoteDamage(ctx, tx, s.head.Branch, 0, detail)
		})
	}

	err = stop(unreadable)
	if unreadable && sqlite.IsDamage(err) { // the outbox cannot take postrider.run.paused
		err = stop(false)
	}
	if err != nil {
		return err
	}

	e.log.Error("run is stopped by damage in the database; run postrider doctor",
		"tenant", stopped.tenant, "run", stopped.name, "branch", stopped.branch, "err", cause)
	e.o.Notify()
	return nil
}

// readDamagedRun reads a run's name and head into s. It returns history.ErrFenced if the run has moved on from the
// checkpoint, or from the claim token unless that is nil.
func readDamagedRun(ctx context.Context, tx *sqlite.Tx, s *claim, run int64, token any, checkpoint int64) error {
	s.run = run
	err := tx.Get(ctx, `SELECT r.tenant, r.name, b.ulid, b.head_step, b.id
		FROM run r
		JOIN branch b ON b.id = r.live
		WHERE r.id = ?1
			AND r.status IN ('ready', 'waiting', 'running')
			AND r.claim = COALESCE(?2, r.claim)
			AND b.head_id = ?3`,
		[]any{run, token, checkpoint},
		&s.tenant, &s.name, &s.branch, &s.step, &s.head.Branch)
	if errors.Is(err, sql.ErrNoRows) {
		return history.ErrFenced
	}
	if err != nil {
		return fmt.Errorf("stop run %d: %w", run, err)
	}
	return nil
}
