package ops

import (
	"context"
	"errors"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/sqlite"
)

// PauseRun pauses a run, and holds its calls.
type PauseRun struct{ Tenant, Run, Reason string }

// Do applies the request.
func (r PauseRun) Do(ctx context.Context, store *sqlite.Store) (admin.Stopped, error) {
	out, err := admin.Pause(ctx, store, r.Tenant, r.Run, r.Reason)
	return out, suggestForRun(err, Remedy{Advice: ShowRun, Run: r.Run})
}

// CancelRun gives a run's agent a step to clean up. With Force, it ends the run without the agent.
type CancelRun struct {
	Tenant, Run, Reason string
	Force               bool
}

// Do applies the request.
func (r CancelRun) Do(ctx context.Context, store *sqlite.Store) (admin.Stopped, error) {
	cancel := admin.Cancel
	if r.Force {
		cancel = admin.ForceCancel
	}

	out, err := cancel(ctx, store, r.Tenant, r.Run, r.Reason)
	if errors.Is(err, admin.ErrNotCancellable) {
		return out, &remedyError{err, Remedy{Advice: ForceCancel, Run: r.Run}}
	}
	return out, suggestForRun(err, Remedy{Advice: ShowRun, Run: r.Run})
}

// DropMessages drops the pending messages of a run.
type DropMessages struct{ Tenant, Run, Reason string }

// Do applies the request.
func (r DropMessages) Do(ctx context.Context, store *sqlite.Store) ([]admin.Handled, error) {
	if err := CheckRun(ctx, store, r.Tenant, r.Run); err != nil {
		return nil, suggestIf(err, executor.ErrNotFound, Remedy{Advice: ListRuns})
	}
	return admin.DropMessages(ctx, store, r.Tenant, r.Run, r.Reason)
}
