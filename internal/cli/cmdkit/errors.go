package cmdkit

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/ops"
)

// UsageError reports an invalid command line. The command has changed nothing.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

func (e *UsageError) Unwrap() error { return e.Err }

// Usagef returns a UsageError with a formatted message.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

type hintError struct {
	error
	hint string
}

func (h *hintError) Unwrap() error { return h.error }

// WithHint attaches a hint to err that tells the user how to fix the problem.
func WithHint(err error, format string, args ...any) error {
	return &hintError{err, fmt.Sprintf(format, args...)}
}

// HintOf returns the outermost hint in err, or "" if there is none.
func HintOf(err error) string {
	if h, ok := errors.AsType[*hintError](err); ok {
		return h.hint
	}
	return ""
}

// ErrNoNode reports that a command needs a running node and found none.
var ErrNoNode = ops.ErrNoNode

// TimeoutError reports that a wait timed out. It has the exit code of context.DeadlineExceeded.
type TimeoutError struct{ Text string }

func (e *TimeoutError) Error() string { return e.Text }

func (e *TimeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// StoredButUnreadable keeps a user from sending an input again only because waiting for it failed.
func StoredButUnreadable(sent executor.Submitted, err error) error {
	return fmt.Errorf("input %s of run %s was stored, but its state cannot be read: %w", sent.ID, sent.Run, err)
}

// CallHint says what an operator can do about a call with the given status.
func CallHint(id, status string) string {
	format := "the call has ended; run postrider calls show %s to see its outcome"
	switch status {
	case query.CallPending:
		format = "the call needs no further decision; " +
			"run postrider calls show %s to see what it waits for, " +
			"or postrider calls resolve %[1]s --error TEXT to mark it as failed"
	case query.CallAwaitingApproval:
		format = "run postrider calls approve %s, or postrider calls reject %[1]s --reason TEXT"
	case query.CallStarted:
		format = "wait for the tool, and check with postrider calls show %s; " +
			"if the node is not running, start it, and the call becomes uncertain or is retried"
	case query.CallUncertain:
		format = "run postrider calls retry %s only if the action did not happen; " +
			"otherwise run postrider calls resolve %[1]s --result JSON"
	case query.CallCancelled:
		format = "call %s was cancelled or has expired, so it needs no decision"
	}
	return fmt.Sprintf(format, id)
}
