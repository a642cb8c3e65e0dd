package cli

import (
	"errors"
	"fmt"
)

// usageError reports an invalid command line. The command has changed nothing.
type usageError struct{ Err error }

func (e *usageError) Error() string { return e.Err.Error() }

func (e *usageError) Unwrap() error { return e.Err }

// usagef returns a usageError with a formatted message.
func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

type hintError struct {
	error
	hint string
}

func (h *hintError) Unwrap() error { return h.error }

// withHint attaches a hint to err that tells the user how to fix the problem.
func withHint(err error, format string, args ...any) error {
	return &hintError{err, fmt.Sprintf(format, args...)}
}

// hintOf returns the outermost hint in err, or "" if there is none.
func hintOf(err error) string {
	if h, ok := errors.AsType[*hintError](err); ok {
		return h.hint
	}
	return ""
}

// printError writes the error of a failed command to stderr as one line, followed by a line with the hint, if any.
func (a *app) printError(err error, hint string) {
	fmt.Fprintf(a.Stderr, "postrider: %s\n", escape(err.Error()))
	if hint != "" {
		fmt.Fprintf(a.Stderr, "hint: %s\n", escape(hint))
	}
}
