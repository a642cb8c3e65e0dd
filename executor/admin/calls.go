package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/executor/internal/calls"
	"postrider/executor/internal/validate"
	"postrider/executor/runner"
	"postrider/internal/errcode"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Each function in this file applies one decision to the call with the given ID, and records it in the audit table with
// a digest of the call's arguments. Errors: ErrInvalid, ErrNotFound, *CallConflict.

// Decided is a call after an operator's decision.
type Decided struct {
	ID     string `json:"id"`
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	Tool   string `json:"tool"`
	Was    string `json:"was"` // the previous status
	Status string `json:"status"`
}

// CallConflict is an ErrConflict: the decision does not apply to a call with this Status.
type CallConflict struct {
	ID, Status string
	approved   bool
	wanted     []string
}

// Error describes the conflict.
func (c *CallConflict) Error() string {
	status := c.Status
	if c.approved && c.wanted[0] == calls.AwaitingApproval {
		status = "already approved and now " + status
	}
	return fmt.Sprintf("%s: call %s is %s, not %s", validate.ErrConflict, c.ID, status, strings.Join(c.wanted, " or "))
}

// Unwrap returns ErrConflict.
func (c *CallConflict) Unwrap() error { return validate.ErrConflict }

// ApproveCall lets a call that awaits approval start.
func ApproveCall(ctx context.Context, store *sqlite.Store, id, reason string) (Decided, error) {
	return decision{"approve", reason, []string{calls.AwaitingApproval}, (*calls.Call).Approve}.apply(ctx, store, id)
}

// RejectCall refuses a call that awaits approval. The agent receives the reason as the error of the result. A call
// that may have been performed already becomes uncertain instead.
func RejectCall(ctx context.Context, store *sqlite.Store, id, reason string) (Decided, error) {
	finish := func(c *calls.Call, ctx context.Context, tx *sqlite.Tx) error {
		return c.Reject(ctx, tx, cmp.Or(reason, "rejected by an operator"))
	}
	return decision{"reject", reason, []string{calls.AwaitingApproval}, finish}.apply(ctx, store, id)
}

// RetryCall makes an uncertain call pending again, under the same idempotency key. If its tool needs approval and the
// call has none, it then awaits approval. It is performed even if it was cancelled or has expired.
func RetryCall(ctx context.Context, store *sqlite.Store, id, reason string) (Decided, error) {
	return decision{"retry", reason, []string{calls.Uncertain}, (*calls.Call).Retry}.apply(ctx, store, id)
}

// ResolveCall ends an uncertain call as a success with the given JSON as its result, without performing it.
func ResolveCall(ctx context.Context, store *sqlite.Store, id string, result []byte, reason string) (Decided, error) {
	if err := calls.CheckResult(result, runner.ResultLimit, errcode.Fixed); err != nil {
		return Decided{}, &validate.FieldError{Field: "result", Err: err}
	}

	finish := func(c *calls.Call, ctx context.Context, tx *sqlite.Tx) error {
		return c.Finish(ctx, tx, agent.CallOK, result, "")
	}
	return decision{"resolve", reason, []string{calls.Uncertain}, finish}.apply(ctx, store, id)
}

// FailCall ends an uncertain call with an error, without performing it. It also fails a pending call, for example if
// the tool stays unreachable.
func FailCall(ctx context.Context, store *sqlite.Store, id, text, reason string) (Decided, error) {
	if strings.TrimSpace(text) == "" || len(text) > 4096 {
		err := fmt.Errorf("has %d bytes; 1 to 4096 bytes of text are allowed", len(strings.TrimSpace(text)))
		return Decided{}, &validate.FieldError{Field: "error", Err: err}
	}

	finish := func(c *calls.Call, ctx context.Context, tx *sqlite.Tx) error {
		return c.Finish(ctx, tx, agent.CallError, nil, text)
	}
	return decision{"resolve", reason, []string{calls.Uncertain, calls.Pending}, finish}.apply(ctx, store, id)
}

type decision struct {
	action, reason string
	from           []string // the statuses that the decision applies to
	change         func(*calls.Call, context.Context, *sqlite.Tx) error
}

func (d decision) apply(ctx context.Context, store *sqlite.Store, id string) (Decided, error) {
	if err := validate.Reason(d.reason); err != nil {
		return Decided{}, err
	}

	return idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) (Decided, error) {
		c, args, err := calls.Find(ctx, tx, id)
		if err != nil {
			return Decided{}, err
		}
		if err := c.ExpireIfDue(ctx, tx); err != nil { // the node may be stopped, and a late approval must not seem to work
			return Decided{}, err
		}
		if !slices.Contains(d.from, c.Status) {
			return Decided{}, &CallConflict{c.ID, c.Status, c.Approved, d.from}
		}

		was := c.Status
		if err := d.change(c, ctx, tx); err != nil {
			return Decided{}, err
		}
		out := Decided{ID: c.ID, Tenant: c.Tenant, Run: c.RunName, Tool: c.Tool, Was: was, Status: c.Status}

		detail := fmt.Sprintf("tool %s, arguments sha256:%x", c.Tool, sha256.Sum256(args))
		if c.Outcome != "" {
			detail += ", outcome " + string(c.Outcome)
		}
		if d.reason != "" {
			detail += ": " + d.reason
		}
		return out, audit(ctx, tx, d.action, c.Tenant+"/"+c.RunName+" call "+c.ID, detail)
	})
}

// PerformedCall is a call of an abandoned step that a rewind cannot undo. With the status started or uncertain, it may
// have been performed, and it blocks the run's later calls until it is done.
type PerformedCall struct {
	ID      string `json:"id"`
	Step    int64  `json:"step"`
	Tool    string `json:"tool"`
	Status  string `json:"status"`  // the status after the rewind
	Outcome string `json:"outcome"` // ok or error; "": unknown
}

// rewindCalls undoes the calls of the abandoned steps, and reports them in out.
func rewindCalls(ctx context.Context, tx *sqlite.Tx, run int64, out *Rewound) error {
	undone, err := calls.Rewind(ctx, tx, run, out.ForkStep)

	out.Calls = []PerformedCall{}
	for _, c := range undone {
		if c.MaybePerformed() {
			known := string(c.Outcome)
			if c.Outcome == agent.CallUncertain {
				known = ""
			}
			out.Calls = append(out.Calls, PerformedCall{c.ID, c.Step, c.Tool, c.Status, known})
		} else if c.Status == calls.Cancelled && c.Outcome == "" {
			out.CancelledCalls++
		}
	}
	return err
}
