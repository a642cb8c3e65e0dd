package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/record"
	"postrider/internal/reload"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Reload makes the running node replace its agents' processes and read their files again.
type Reload struct {
	Reason string
	Force  bool // also load code that cannot continue an unfinished run

	Patient bool // wait beyond reloadTimeout while the node checks runs
}

// Reloaded is the result of Reload.
type Reloaded = reload.Outcome

// The ways in which a reload fails.
var (
	ErrNoNode        = errors.New("no node is running")
	ErrReloadFailed  = errors.New("reload failed")       // at least one agent has failed; the others were reloaded
	ErrReloadRefused = fmt.Errorf("%w", ErrReloadFailed) // a failure that Force would override
	ErrReloadTimeout = errors.New("the node did not answer in time; if it has reloaded, the audit log has the outcome")
)

// reloadTimeout is shorter than the limit of the admin API and than systemd's default for ExecReload.
const reloadTimeout = 45 * time.Second

// maxReason is the size in bytes of the longest reason, as for the actions of package admin.
const maxReason = 1024

// Validate checks the reason.
func (r Reload) Validate() error {
	if len(r.Reason) > maxReason || record.CheckText(r.Reason) != nil {
		return ErrInvalidReason
	}
	return nil
}

// Do applies the request, and waits for its outcome.
func (r Reload) Do(ctx context.Context, store *sqlite.Store) (Reloaded, error) {
	if err := r.Validate(); err != nil {
		return Reloaded{}, err
	}
	check := func() error { return checkNodeRuns(store.Path()) }
	if err := check(); err != nil {
		return Reloaded{}, err
	}

	waiting, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	if r.Patient {
		waiting = ctx
	}

	outcome, err := reload.Request(waiting, store, r.Reason, r.Force, reloadTimeout, check)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return Reloaded{}, fmt.Errorf("%w: %w", ErrReloadTimeout, context.DeadlineExceeded)
	case err != nil:
		return Reloaded{}, err
	case outcome.HasRefusal():
		return Reloaded{}, fmt.Errorf("%w: %s", ErrReloadRefused, outcome)
	case outcome.HasFailure():
		return Reloaded{}, fmt.Errorf("%w: %s", ErrReloadFailed, outcome)
	case !idempotency.HasKey(ctx):
		return outcome, nil
	}

	return idempotency.Write(ctx, store, func(context.Context, *sqlite.Tx) (Reloaded, error) { return outcome, nil })
}

func checkNodeRuns(db string) error {
	_, runs, err := sqlite.LockHolder(db, ".node")
	switch {
	case err != nil:
		return fmt.Errorf("check whether a node is running: %w", err)
	case !runs:
		return fmt.Errorf("%w on %s", ErrNoNode, db)
	}
	return nil
}
