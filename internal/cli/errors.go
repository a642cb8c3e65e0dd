package cli

import (
	"errors"
	"fmt"
)

// UsageError: the command line is wrong, and nothing was done.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

func (e *UsageError) Unwrap() error { return e.Err }

// Usagef makes a UsageError.
func Usagef(format string, args ...any) error { return &UsageError{fmt.Errorf(format, args...)} }

type hinted struct {
	error
	hint string
}

func (h *hinted) Unwrap() error { return h.error }

// WithHint adds what the reader can do about err.
func WithHint(err error, format string, args ...any) error {
	return &hinted{err, fmt.Sprintf(format, args...)}
}

// HintOf is the outermost hint in err, or "".
func HintOf(err error) string {
	if h, ok := errors.AsType[*hinted](err); ok {
		return h.hint
	}
	return ""
}

// PrintError writes the line, and the line of the hint, that a failed command leaves on stderr.
func (a *App) PrintError(err error, hint string) {
	fmt.Fprintf(a.Stderr, "postrider: %s\n", clean(err.Error()))
	if hint != "" {
		fmt.Fprintf(a.Stderr, "hint: %s\n", clean(hint))
	}
}
