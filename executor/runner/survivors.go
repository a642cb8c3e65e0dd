package runner

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/internal/sqlite"
)

// survivorPoll separates the checks of an idempotent call that waits for its survivors.
const survivorPoll = time.Second

// processTool is a tool whose processes can outlive an attempt, as they do if the node is killed.
type processTool interface {
	// SurvivingGroup returns the ID of a process group that may still work on the call with the key, or 0.
	SurvivingGroup(key string) (int, error)

	// StopSurvivors returns nil once that group has ended. With mayFinish, it stops the group only after the timeout
	// of its attempt, and returns an error until then.
	StopSurvivors(ctx context.Context, key string, mayFinish bool) error
}

// describeSurvivors returns a warning for the operator if processes of the previous node still work on a call.
func (r *Runner) describeSurvivors(c *calls.Call) string {
	tool, _ := r.find(c.Tool)
	if t, ok := tool.(processTool); ok {
		if group, _ := t.SurvivingGroup(c.ID); group != 0 { // a retry reports the error
			return fmt.Sprintf("; its process group %d was still running at the restart, and may complete the call", group)
		}
	}
	return ""
}

// endSurvivors ends the processes of a pending call's earlier attempt, and reports whether some remain.
//
// Those of an idempotent call may finish first. Those of any other call are stopped at once: the operator has stated
// that it has not had its effect, so letting them finish would repeat the action.
func (r *Runner) endSurvivors(ctx context.Context, tool agent.Tool, name string, row int64) (remain bool, err error) {
	t, ok := tool.(processTool)
	if !ok {
		return false, nil
	}

	var key string
	var declared bool
	err = r.store.Get(ctx, "SELECT ulid, idempotent IS 1 FROM call WHERE id = ?", []any{row}, &key, &declared)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil // start finds no call either
	}
	if err != nil {
		return false, fmt.Errorf("read the ID of the call: %w", err)
	}

	idempotent := r.wasIdempotent(name, declared)
	waits, err := r.awaitFunction(ctx, row, key, idempotent)
	if err != nil {
		return waits, err
	}
	if waits {
		return true, nil
	}

	group, err := t.SurvivingGroup(key)
	if group == 0 {
		return false, err
	}

	log := r.log.With("tool", name, "call", key, "process_group", group)
	if err = t.StopSurvivors(ctx, key, idempotent); err == nil {
		log.Warn("stopped the processes of an earlier attempt before the retry")
		return false, nil
	}
	if ctx.Err() != nil {
		return true, nil
	}

	if r.throttle.Allow("survivors of " + name) {
		log.Warn("processes of an earlier attempt hold up a retry", "err", err)
	}
	reason := fmt.Sprintf("not retried while process group %d of an earlier attempt is running: %s", group, err)
	err = r.postponeRetry(ctx, row, reason)
	return err == nil, err
}

// postponeRetry postpones an idempotent call. Any other call becomes uncertain again, because its survivors may yet
// complete it.
func (r *Runner) postponeRetry(ctx context.Context, row int64, reason string) error {
	defer r.o.Notify()

	err := r.o.WriteOutcome(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		c, err := calls.Load(ctx, tx, row)
		if err != nil {
			return err
		}
		if c.Status != calls.Pending {
			return nil
		}

		if r.mayRepeat(tx, c) {
			return c.Postpone(ctx, tx, reason, survivorPoll)
		}
		return c.MarkUncertain(ctx, tx, reason+"; end them or wait for them, and then check the call's effect again")
	})
	if err != nil {
		return fmt.Errorf("store why the call is not retried: %w", err)
	}
	return nil
}
