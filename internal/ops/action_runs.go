package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Rewind opens a new branch of a run at an earlier step. The fields are those of admin.Rewinding.
type Rewind struct {
	Tenant, Run  string
	To           int64
	Reason       string
	ExpectStep   *int64  // nil: no check
	ExpectBranch *string // nil: no check
	AllInputs    bool
	Inputs       []string
	Inject       *executor.Input
	DryRun       bool
}

// Validate returns a *RuleError or nil.
func (r Rewind) Validate() error {
	switch {
	case r.To < 0:
		return ErrNegativeStep
	case r.AllInputs && len(r.Inputs) > 0:
		return ErrInputsAndAll
	case r.ExpectBranch != nil && record.CheckBranch(r.expectedBranch()) != nil:
		// An unset variable in a script must not turn the check off, and a cut ID must not look like a repeated rewind.
		return ErrInvalidBranch
	}
	return nil
}

// expectedBranch returns ExpectBranch, which must not be nil, in its canonical form. ULIDs are case-insensitive.
func (r Rewind) expectedBranch() string { return strings.ToUpper(strings.TrimSpace(*r.ExpectBranch)) }

// Do applies the request.
func (r Rewind) Do(ctx context.Context, store *sqlite.Store) (admin.Rewound, error) {
	if err := r.Validate(); err != nil {
		return admin.Rewound{}, err
	}

	rewinding := admin.Rewinding{
		Tenant:    r.Tenant,
		Run:       r.Run,
		To:        r.To,
		Reason:    r.Reason,
		Expect:    r.ExpectStep,
		AllInputs: r.AllInputs,
		Inputs:    r.Inputs,
		Inject:    r.Inject,
		DryRun:    r.DryRun,
	}
	if r.ExpectBranch != nil {
		rewinding.ExpectBranch = r.expectedBranch()
	}
	out, err := rewinding.Do(ctx, store)

	remedy := Remedy{Advice: ListSteps, Run: r.Run}
	if !errors.Is(err, executor.ErrNotFound) {
		return out, suggestIf(err, executor.ErrConflict, remedy)
	}
	if _, noRun := query.TailFrom(ctx, store, r.Tenant, r.Run, 0); noRun != nil {
		remedy = Remedy{Advice: ListRuns}
	}
	return out, &remedyError{err, remedy}
}

// Restart resumes a paused run, or reopens one that is done or failed.
type Restart struct {
	Tenant, Run, Reason string
	Reopen              bool
	DropOlder           *time.Duration // first drop the inputs of at least this age; nil: none; ignored with Reopen

	// SkipUndo gives up the undo at which a workflow has paused. It excludes Reopen and DropOlder.
	SkipUndo   bool
	ExpectStep *int64 // with SkipUndo, the run's last step; nil: any
}

// CanReopen reports whether a run that has ended can be reopened. After an error it is true, and Restart has the details.
func CanReopen(ctx context.Context, store *sqlite.Store, tenant, run string) bool {
	d, err := query.Show(ctx, store, tenant, run)
	return err != nil || !journal.HasEnded(d.State)
}

// Validate returns a *RuleError or nil.
func (r Restart) Validate() error { return validateDropOlder(r.DropOlder) }

func validateDropOlder(older *time.Duration) error {
	if older != nil && *older < 0 {
		return ErrNegativeAge
	}
	return nil
}

// Do applies the request.
func (r Restart) Do(ctx context.Context, store *sqlite.Store) (admin.Resumed, error) {
	if err := r.Validate(); err != nil {
		return admin.Resumed{}, err
	}
	if r.SkipUndo {
		out, err := admin.SkipUndo(ctx, store, r.Tenant, r.Run, r.Reason, r.ExpectStep)
		return out, suggestForRun(err, Remedy{Advice: ShowRun, Run: r.Run})
	}
	if r.DropOlder != nil && !r.Reopen {
		out, err := admin.DropAndResume(ctx, store, r.Tenant, r.Run, r.Reason, *r.DropOlder)
		return out, suggestForRun(err, Remedy{Advice: ShowRun, Run: r.Run})
	}

	restart, advice := admin.Resume, ShowRun
	if r.Reopen {
		restart, advice = admin.Reopen, ShowOrResumeRun
	}

	out, err := restart(ctx, store, r.Tenant, r.Run, r.Reason)
	return out, suggestForRun(err, Remedy{Advice: advice, Run: r.Run})
}

// ResumeAll resumes the paused runs of a tenant, or of all tenants if Tenant is empty.
type ResumeAll struct {
	Tenant, Reason string
	Agents         []string       // nil: every agent
	DropOlder      *time.Duration // see Restart.DropOlder
}

// Validate returns a *RuleError or nil.
func (r ResumeAll) Validate() error {
	switch {
	case r.Agents != nil && len(r.Agents) == 0:
		return ErrNoAgents
	case slices.Contains(r.Agents, ""):
		return ErrEmptyAgent
	}
	return validateDropOlder(r.DropOlder)
}

// Do applies the request. An error says how many runs were resumed before it, if any.
func (r ResumeAll) Do(ctx context.Context, store *sqlite.Store) ([]admin.Resumed, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}

	agents := r.Agents
	if agents == nil {
		agents = []string{""}
	}

	var earlier []admin.Resumed
	resume := func(ctx context.Context, agent string) ([]admin.Resumed, error) {
		some, err := r.resumeAgent(ctx, store, agent)
		if n := len(earlier) + len(some); err != nil && n > 0 {
			err = fmt.Errorf("stopped after resuming %d runs: %w", n, err)
			return nil, &remedyError{err, Remedy{Advice: ResumeRemaining}}
		}
		return some, suggestIf(err, executor.ErrNotFound, Remedy{Advice: ListAgents})
	}

	last := len(agents) - 1
	for _, agent := range agents[:last] {
		some, err := resume(idempotency.WithoutKey(ctx), agent)
		if err != nil {
			return nil, err
		}
		earlier = append(earlier, some...)
	}

	return idempotency.Then(ctx,
		func(ctx context.Context) ([]admin.Resumed, error) { return resume(ctx, agents[last]) },
		func(some []admin.Resumed) ([]admin.Resumed, error) { return slices.Concat(earlier, some), nil })
}

func (r ResumeAll) resumeAgent(ctx context.Context, store *sqlite.Store, agent string) ([]admin.Resumed, error) {
	if r.DropOlder != nil {
		return admin.DropAndResumeAll(ctx, store, r.Tenant, agent, r.Reason, *r.DropOlder)
	}
	return admin.ResumeAll(ctx, store, r.Tenant, agent, r.Reason)
}

// DropPending drops the due inputs of a run, except those that admin.DropPending keeps.
type DropPending struct{ Tenant, Run, Reason string }

// Validate returns a *RuleError or nil.
func (r DropPending) Validate() error {
	if r.Run == "" {
		return ErrEmptyRun
	}
	return nil
}

// Do applies the request.
func (r DropPending) Do(ctx context.Context, store *sqlite.Store) (admin.DroppedInputs, error) {
	if err := r.Validate(); err != nil {
		return admin.DroppedInputs{}, err
	}

	out, err := admin.DropPending(ctx, store, r.Tenant, r.Run, r.Reason)
	return out, suggestIf(err, executor.ErrNotFound, Remedy{Advice: ListRuns})
}

// RemoveRun deletes a done or failed run.
type RemoveRun struct{ Tenant, Run, Reason string }

// Do applies the request.
func (r RemoveRun) Do(ctx context.Context, store *sqlite.Store) (admin.RemovedRun, error) {
	out, err := admin.RemoveRun(ctx, store, r.Tenant, r.Run, r.Reason)

	remedy := Remedy{Advice: ShowRun, Run: r.Run}
	if kept, ok := errors.AsType[*admin.Kept](err); ok && kept.State != "" {
		remedy = Remedy{Advice: ListNeededRecords, Run: r.Run, State: kept.State}
	} else if ok {
		remedy = Remedy{Advice: DropAwaited, Awaited: kept.Awaited}
	}
	return out, suggestForRun(err, remedy)
}

// suggestForRun attaches the remedy for an unknown run, or the given one for a conflict.
func suggestForRun(err error, onConflict Remedy) error {
	err = suggestIf(err, executor.ErrNotFound, Remedy{Advice: ListRuns})
	return suggestIf(err, executor.ErrConflict, onConflict)
}
