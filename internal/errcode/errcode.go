// Package errcode has the failures that a program must tell apart, and the codes by which the node stores and reports them.
// A code comes from the type of an error, never from its words. The package also words the errors about the size of a
// user's data.
package errcode

import "errors"

// The codes that the node reports.
const (
	UnusableResult = "unusable_result" // error_code of a call's result: the tool has acted, so do not retry the call
	RefusedReply   = "refused_reply"   // last_error_code of a request: the node has refused the agent's reply
	OtherFailure   = "other"           // last_error_code of any other failed attempt
	NotStarted     = "not_started"     // code of an HTTP problem: the run may be cancellable after its first step
)

// The codes that the node only stores, in run.last_error_code and inbox.reason_code. Those columns also have RefusedReply.
const (
	Busy           = "busy"            // the agent has reported agent.Busy
	Broken         = "broken"          // the agent has reported agent.Broken
	Terminal       = "terminal"        // the agent has reported agent.Terminal
	Loop           = "loop"            // the run is paused after too many steps without input
	Cancelled      = "cancelled"       // the run was cancelled by force
	FormerOwner    = "former_owner"    // the input's run belongs to an agent that is no longer hosted
	UnneededAnswer = "unneeded_answer" // the input was dropped because its run no longer waits for it
)

// These errors start a text, as in fmt.Errorf("%w its result is too large", ErrToolRan).
var (
	ErrToolRan        = errors.New("the tool ran, but")
	ErrInvalidEffects = errors.New("invalid effects")
	ErrInvalidReply   = errors.New("invalid reply")
)

// ErrNoReply starts the error of a step that has timed out.
var ErrNoReply = errors.New("no reply")

// ErrNoStep follows the name of a run.
var ErrNoStep = errors.New("has not completed a step yet")

// FailedError reports that an attempt of a call has failed, and that this is certain. Unlike an agent.FinalError, it says
// nothing about the earlier attempts.
type FailedError struct{ Err error }

func (e *FailedError) Error() string { return e.Err.Error() }

func (e *FailedError) Unwrap() error { return e.Err }

// Of returns the code for the error of a call or of an operation, or "".
func Of(err error) string {
	switch {
	case errors.Is(err, ErrToolRan):
		return UnusableResult
	case errors.Is(err, ErrNoStep):
		return NotStarted
	}
	return ""
}

// IsRefusal reports whether a step has failed because the node has refused the agent's reply.
func IsRefusal(err error) bool {
	return errors.Is(err, ErrInvalidEffects) || errors.Is(err, ErrInvalidReply)
}
