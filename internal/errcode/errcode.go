// Package errcode has the failures that an SDK must tell apart, and the codes by which the node reports them. It also
// words the errors about the size of a user's data.
//
// The SDKs of 0.3.0 and 0.4.0 match the words of these errors instead, so those must not change. TestPinnedWords.
package errcode

import (
	"errors"
	"regexp"
)

// The codes.
const (
	UnusableResult = "unusable_result" // error_code of a call's result: the tool has acted, so do not retry the call
	RefusedReply   = "refused_reply"   // last_error_code of a request: the node has refused the agent's reply
	OtherFailure   = "other"           // last_error_code of any other failed attempt
	NotStarted     = "not_started"     // code of an HTTP problem: the run may be cancellable after its first step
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

// refusal matches only where the node's own words stand, because an agent's error may have the same ones.
var refusal = regexp.MustCompile(`^agent \S+, step \S+( of \S+)?: (POST to \S+: )?(` +
	ErrInvalidEffects.Error() + `|` + ErrInvalidReply.Error() + `): `)

// OfAttempt returns the code for a step's failed attempt. It takes the error's text, because a run stores only that.
func OfAttempt(lastError string) string {
	if refusal.MatchString(lastError) {
		return RefusedReply
	}
	return OtherFailure
}
