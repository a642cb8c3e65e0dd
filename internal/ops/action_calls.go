package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/glob"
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

	ExpectVersion *string // see admin.Deciding; nil: no check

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
	case r.ExpectVersion != nil && *r.ExpectVersion == "": // an unset variable in a script must not turn the check off
		return ErrEmptyVersion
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
	deciding := admin.Deciding{ID: r.ID, Reason: r.Reason}
	if r.ExpectVersion != nil {
		deciding.ExpectVersion = *r.ExpectVersion
	}

	switch r.Decision {
	case Approve:
		return deciding.Approve(ctx, store)
	case Reject:
		return deciding.Reject(ctx, store)
	case Retry:
		return deciding.Retry(ctx, store)
	case Resolve:
		if r.Error != nil {
			return deciding.Fail(ctx, store, *r.Error)
		}
		if err := r.checkResult(ctx, store); err != nil {
			return admin.Decided{}, err
		}
		return deciding.Resolve(ctx, store, r.Result)
	}
	return admin.Decided{}, fmt.Errorf("%w decision %q", executor.ErrInvalid, r.Decision)
}

// ResultSchema returns the JSON Schema of a tool's result, or nil if the tool declares none.
func ResultSchema(tools agent.Tools, name string) json.RawMessage {
	tool, _ := tools.Find(name)
	if tool == nil {
		tool = tools[glob.Apps]
	}
	if declarer, ok := tool.(interface{ ResultSchema(string) json.RawMessage }); ok {
		return declarer.ResultSchema(name)
	}
	return nil
}

// checkResult refuses a result that the tool could not have returned.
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
