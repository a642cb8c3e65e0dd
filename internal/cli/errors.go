package cli

import (
	"errors"
	"fmt"
)

// usageError: the command line is wrong, and nothing was done.
type usageError struct{ Err error }

func (e *usageError) Error() string { return e.Err.Error() }

func (e *usageError) Unwrap() error { return e.Err }

// usagef formats a usageError.
func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

type hintError struct {
	error
	hint string
}

func (h *hintError) Unwrap() error { return h.error }

// withHint adds what the reader can do about err.
func withHint(err error, format string, args ...any) error {
	return &hintError{err, fmt.Sprintf(format, args...)}
}

// hintOf is the outermost hint in err, or "".
func hintOf(err error) string {
	if h, ok := errors.AsType[*hintError](err); ok {
		return h.hint
	}
	return ""
}

// printError writes the line, and the line of the hint, that a failed command leaves on stderr.
func (a *app) printError(err error, hint string) {
	fmt.Fprintf(a.Stderr, "postrider: %s\n", escape(err.Error()))
	if hint != "" {
		fmt.Fprintf(a.Stderr, "hint: %s\n", escape(hint))
	}
}
