package ops

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// Decision is what an operator decides about a call.
type Decision string

// The decisions.
const (
	Approve Decision = "approve"
	Reject  Decision = "reject"
	Retry   Decision = "retry"
	Resolve Decision = "resolve"
)

// DecideCall applies a decision to a tool call.
type DecideCall struct {
	Decision   Decision
	ID, Reason string

	// Resolve needs exactly one of these.
	Result []byte // JSON
	Error  *string

	Tools agent.Tools // may be nil; a tool with the method CheckResult can refuse a Result
}

// Validate returns a *RuleError or nil.
func (r DecideCall) Validate() error {
	switch {
	case r.Decision == Reject && strings.TrimSpace(r.Reason) == "":
		return ErrNoReason
	case r.Decision == Resolve && (r.Result == nil) == (r.Error == nil):
		return ErrResultOrError
	}
	return nil
}

// Do applies the request.
func (r DecideCall) Do(ctx context.Context, store *sqlite.Store) (admin.Decided, error) {
	if err := r.Validate(); err != nil {
		return admin.Decided{}, err
	}

	out, err := r.write(ctx, store)
	if conflict, ok := errors.AsType[*admin.CallConflict](err); ok {
		return out, &remedyError{err, Remedy{Advice: FollowCallStatus, Call: conflict.ID, State: conflict.Status}}
	}
	return out, suggestIf(err, executor.ErrNotFound, Remedy{Advice: ListCalls})
}

func (r DecideCall) write(ctx context.Context, store *sqlite.Store) (admin.Decided, error) {
	switch r.Decision {
	case Approve:
		return admin.ApproveCall(ctx, store, r.ID, r.Reason)
	case Reject:
		return admin.RejectCall(ctx, store, r.ID, r.Reason)
	case Retry:
		return admin.RetryCall(ctx, store, r.ID, r.Reason)
	case Resolve:
		if r.Error != nil {
			return admin.FailCall(ctx, store, r.ID, *r.Error, r.Reason)
		}
		if err := r.checkResult(ctx, store); err != nil {
			return admin.Decided{}, err
		}
		return admin.ResolveCall(ctx, store, r.ID, r.Result, r.Reason)
	}
	return admin.Decided{}, fmt.Errorf("%w decision %q", executor.ErrInvalid, r.Decision)
}

// checkResult refuses a result that the tool could not have returned, because a result cannot be corrected.
func (r DecideCall) checkResult(ctx context.Context, store *sqlite.Store) error {
	call, err := query.ReadCall(ctx, store, r.ID)
	tool, canCheck := r.Tools[call.Tool].(interface{ CheckResult([]byte) error })
	if err != nil || !canCheck { // ResolveCall reports a missing call
		return nil
	}

	if err := tool.CheckResult(r.Result); err != nil {
		return fmt.Errorf("%w result for the tool %s: %w", executor.ErrInvalid, call.Tool, err)
	}
	return nil
}
