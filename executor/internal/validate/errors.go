package validate

import "errors"

var (
	// ErrInvalid means that the request itself is wrong. The message names the field.
	ErrInvalid = errors.New("invalid")
	// ErrNotFound means that the node has no such agent, run, step or input.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that the request contradicts what is stored.
	ErrConflict = errors.New("conflict")
)

// FieldError is an ErrInvalid that names the invalid field of an Input: tenant, agent, run, id, type, data, in, at,
// correlation, causation, traceparent or attributes. For the decision on a call, it is result or error. For an
// operator action, it may also be reason, injected type or injected data.
type FieldError struct {
	Field string
	Err   error
}

// Error names the field and the problem.
func (e *FieldError) Error() string { return ErrInvalid.Error() + " " + e.Field + ": " + e.Err.Error() }

// Unwrap returns ErrInvalid and Err.
func (e *FieldError) Unwrap() []error { return []error{ErrInvalid, e.Err} }
