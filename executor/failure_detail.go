package executor

import (
	"errors"
	"strings"
	"unicode/utf8"

	"postrider/agent"
)

// maxDetail limits the bytes of the traceback that is stored with a failed attempt.
const maxDetail = 16 << 10

// detailedError is an error with the equivalent of agent.Error.Detail, for a failure that the agent has not reported
// itself. The host of an exec agent returns one with the process's stderr.
type detailedError interface {
	error
	ErrorDetail() string
}

// panicError is the panic of a Go agent.
type panicError struct{ message, stack string }

func (e *panicError) Error() string       { return e.message }
func (e *panicError) ErrorDetail() string { return e.stack }

// detailOf returns the traceback of a failed attempt, or "". Of a long one it keeps the end, where most languages name
// the error and its line.
func detailOf(stepErr error) string {
	var detail string
	if agentErr, ok := errors.AsType[*agent.Error](stepErr); ok {
		detail = agentErr.Detail
	} else if detailed, ok := errors.AsType[detailedError](stepErr); ok {
		detail = detailed.ErrorDetail()
	}

	// SQLite's text functions stop at a NUL.
	detail = strings.ReplaceAll(strings.ToValidUTF8(detail, "\ufffd"), "\x00", "\ufffd")
	detail = strings.TrimRight(detail, " \t\r\n")
	if len(detail) <= maxDetail {
		return detail
	}

	const cut = "…\n"
	end := detail[len(detail)-maxDetail+len(cut):]
	if _, lines, ok := strings.Cut(end, "\n"); ok && len(lines) > len(end)/2 {
		return cut + lines
	}
	for !utf8.RuneStart(end[0]) {
		end = end[1:]
	}
	return cut + end
}
