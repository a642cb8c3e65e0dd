package retry

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// PanicError is a recovered panic. A loop that gets it logs it and retries, so that one bug does not stop the process.
type PanicError struct {
	Value any
	Stack []byte
}

// Error returns the summary, and the stack trace on the following lines.
func (e *PanicError) Error() string { return e.Summary() + "\n" + string(e.Stack) }

// Summary describes the panic without its stack trace.
func (e *PanicError) Summary() string { return fmt.Sprint("panic: ", e.Value) }

// Recover turns a panic into a *PanicError in *err. It must be deferred directly.
func Recover(err *error) {
	if value := recover(); value != nil {
		*err = &PanicError{value, debug.Stack()}
	}
}

// IsPanic reports whether err is or wraps a *PanicError.
func IsPanic(err error) bool {
	var p *PanicError
	return errors.As(err, &p)
}
