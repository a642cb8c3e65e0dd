package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"postrider/executor"
	"postrider/internal/errcode"
	"postrider/internal/sqlite"
)

// Problem is an error response in the format of RFC 9457. Type is always about:blank. Programs should use Status, Code
// and Field; Detail is for people.
type Problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"` // the standard text for Status
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`
	Code   string `json:"code,omitempty"`  // one of the codes in package errcode
	Field  string `json:"field,omitempty"` // the invalid part of the request, as named in docs/reference/http.md
	Index  *int   `json:"index,omitempty"` // position of the event at which a batch failed, from 0

	retryAfter time.Duration // value of the Retry-After header; 0 omits the header
	reason     string        // the cause, for the log; see causeOf
}

// NewProblem returns a problem with a formatted detail.
func NewProblem(status int, format string, args ...any) *Problem {
	return &Problem{Type: "about:blank", Title: http.StatusText(status), Status: status, Detail: fmt.Sprintf(format, args...)}
}

// BadField returns a 400 for one invalid field.
func BadField(field, format string, args ...any) *Problem {
	p := NewProblem(http.StatusBadRequest, "%s: %s", field, fmt.Sprintf(format, args...))
	p.Field = field
	return p
}

// at attributes the problem to one event of a batch.
func (p *Problem) at(index int) *Problem {
	p.Index, p.Detail = &index, fmt.Sprintf("at index %d: %s; no event of the batch was stored", index, p.Detail)
	return p
}

// Reasons for rejecting inputs, as they appear in the log.
const (
	reasonFull  = "full"  // the disk is full
	reasonLimit = "limit" // the node has reached a limit, such as free disk space or pending records
	reasonDisk  = "disk"  // a disk error
	reasonBusy  = "busy"  // the database is locked or slow
	reasonFlood = "flood" // too many requests or body bytes are in flight
	reasonOther = "other" // the node is stopping, or an internal error
)

// unavailable returns a 503. Nothing was stored, unless the detail says otherwise.
func unavailable(reason string, after time.Duration, format string, args ...any) *Problem {
	p := NewProblem(http.StatusServiceUnavailable, format, args...)
	p.reason, p.retryAfter = reason, after
	return p
}

// ProblemOf converts an error from the node to a response for the client.
func ProblemOf(err error) *Problem {
	var field *executor.FieldError
	switch {
	case errors.As(err, &field):
		name := field.Field
		if name == "id" {
			name = keyHeader // the client sent the ID in this header
		}
		return BadField(name, "%s", field.Err)
	case errors.Is(err, executor.ErrInvalid):
		return NewProblem(http.StatusBadRequest, "%s", err)
	case errors.Is(err, ErrReadOnly):
		return NewProblem(http.StatusForbidden, "%s", err)
	case errors.Is(err, executor.ErrNotFound):
		return NewProblem(http.StatusNotFound, "%s", err)
	case errors.Is(err, executor.ErrConflict):
		p := NewProblem(http.StatusConflict, "%s", err)
		p.Code = errcode.Of(err)
		return p
	case errors.Is(err, executor.ErrRefused):
		return unavailable(reasonLimit, 30*time.Second, "%s", err)
	case errors.Is(err, sqlite.ErrFull):
		return unavailable(reasonFull, time.Minute, "%s", sqlite.ErrFull)
	case errors.Is(err, sqlite.ErrBusy):
		return unavailable(reasonBusy, time.Second, "%s", sqlite.ErrBusy)
	case errors.Is(err, sqlite.ErrCommitUnknown):
		return unavailable(reasonOther, 5*time.Second, "the node is stopping and the input may have been stored; retry with the same Idempotency-Key or event ID")
	case errors.Is(err, sqlite.ErrClosed), errors.Is(err, context.Canceled):
		return unavailable(reasonOther, 5*time.Second, "the node is stopping")
	case errors.Is(err, context.DeadlineExceeded):
		return unavailable(reasonBusy, 5*time.Second, "timed out waiting for the database")
	case sqlite.IsOutage(err):
		return unavailable(reasonDisk, 10*time.Second, "the database is unavailable because of a disk error")
	}

	reason, _, _ := strings.Cut(err.Error(), "\n") // omit any stack trace
	return NewProblem(http.StatusInternalServerError, "%s", reason)
}

// Write sends the problem as the response.
func (p *Problem) Write(w http.ResponseWriter) {
	if p.retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(p.retryAfter.Seconds())))
	}
	writeJSON(w, p.Status, "application/problem+json", p)
}

// responseTimeout limits how long a client may take to read a response, from when the response is ready.
const responseTimeout = 20 * time.Second

// writeJSON writes v as the response. It escapes HTML special characters and replaces invalid UTF-8 with U+FFFD.
func writeJSON(w http.ResponseWriter, status int, contentType string, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // unreachable: v contains only strings and numbers
	}
	WriteBody(w, status, contentType, append(b, '\n'))
}

// WriteBody writes a complete response that must not be cached. The client has a limited time to read it.
func WriteBody(w http.ResponseWriter, status int, contentType string, body []byte) {
	// Reset the write deadline, because the server's deadline started with the request.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client may have disconnected
}
