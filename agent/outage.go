package agent

import "time"

// OutageError reports that an agent cannot take any step now, whatever the input, because a service that it needs is
// unavailable. It does not count as a failed attempt. The executor holds all runs of the agent, and tries one step at a time
// with backoff until a step has another result. To delay only one run, return an [Error] with the code [Busy].
//
// A [Tool] returns it if it could not be reached, so that the call has not started. RetryAfter then delays only that call.
//
// The error's text appears in health checks, so it must not contain secrets.
type OutageError struct {
	Err        error
	RetryAfter time.Duration // minimum delay before the next try, up to 5 minutes; 0 lets the executor choose
}

// Error returns the cause of the outage.
func (e *OutageError) Error() string {
	if e.Err == nil {
		return "service unavailable"
	}
	return "service unavailable: " + e.Err.Error()
}

// Unwrap returns Err.
func (e *OutageError) Unwrap() error { return e.Err }
