package node

import (
	"errors"

	"postrider/executor"
	"postrider/internal/sqlite"
)

// Errors for use with errors.Is. The first four are those of package executor, which query and admin return too.
var (
	ErrInvalid  = executor.ErrInvalid  // the request is wrong; the message names the field
	ErrNotFound = executor.ErrNotFound // there is no such agent, run, step or input
	ErrConflict = executor.ErrConflict // the request contradicts what is stored
	ErrRefused  = executor.ErrRefused  // one of the Limits is reached; retry later

	ErrNoDatabase  = sqlite.ErrNotFound                   // the file is missing; from OpenStore, RunRelay and fold.Open
	ErrLocked      = sqlite.ErrLocked                     // another node or fold has the database open
	ErrStopped     = errors.New("the node has stopped")   // Run has returned, or Close was called
	ErrNotConsumed = errors.New("input was not consumed") // returned by Node.Wait
)

// Errors of durable.Transact. Nothing was changed, and the transaction may be tried again.
var (
	ErrTooSlow    = sqlite.ErrTooSlow    // it has taken more than a second
	ErrRolledBack = sqlite.ErrRolledBack // it was lost with another transaction of the same commit
)

// OptionError reports an option that cannot be used.
type OptionError struct {
	Option string // field name, such as "Steps.Workers"
	Err    error
}

// Error names the option and the problem.
func (e *OptionError) Error() string { return "option " + e.Option + ": " + e.Err.Error() }

// Unwrap returns Err.
func (e *OptionError) Unwrap() error { return e.Err }

// optionError attributes err to an option. It returns nil if err is nil.
func optionError(option string, err error) error {
	if err == nil {
		return nil
	}
	return &OptionError{option, err}
}
