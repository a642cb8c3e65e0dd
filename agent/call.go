package agent

import (
	"encoding/json"
	"time"
)

// Call asks the node to perform a tool call after the step has committed. Its outcome arrives as an input of type
// [TypeCallResult]. By default, the calls of one run are performed in order, and at most once.
type Call struct {
	// ID is returned in the result. It is unique within the step, and is generated if it is empty.
	ID   string
	Tool string          // required
	Args json.RawMessage // nil means {}

	// No attempt starts later than ExpiresIn after the end of the step. 0 means never.
	ExpiresIn time.Duration
	Parallel  bool // the call neither waits for the run's other calls nor makes them wait

	// Confirmed says that a user of the agent's app has approved the call. It replaces the operator's approval only
	// for a tool of that app that declares user approvals; see docs/reference/calls.md.
	Confirmed bool
}

// TypeCallResult is the type of the input that carries a [CallResult]. Only the node itself can create such an input.
const TypeCallResult = "postrider.call.result"

// CallStatus is the outcome of a call.
type CallStatus string

// Values of CallStatus.
const (
	CallOK       CallStatus = "ok"
	CallError    CallStatus = "error"    // the tool failed, or the node has no such tool
	CallRejected CallStatus = "rejected" // an operator refused the call, and it was not performed

	CallCancelled CallStatus = "cancelled" // the agent or an operator cancelled the call, and it was not performed
	CallExpired   CallStatus = "expired"   // Call.ExpiresIn passed, and the call was not performed

	// CallUncertain means that the call may or may not have had its effect. Only an unattended agent gets this status.
	CallUncertain CallStatus = "uncertain"
)

// CallResult is the data of an input of type [TypeCallResult].
type CallResult struct {
	ID     string          `json:"id"` // Call.ID
	Tool   string          `json:"tool"`
	Status CallStatus      `json:"status"`
	Result json.RawMessage `json:"result"` // the tool's JSON, byte for byte; null unless Status is CallOK
	Error  string          `json:"error"`  // the tool's error, or why the call was not performed

	// Structured is the structured content of an MCP tool's result, byte for byte, or nil if there is none. Unlike
	// Result, it has the same shape for every value. An error may have it too.
	Structured json.RawMessage `json:"structured,omitempty"`

	// ErrorCode is "unusable_result" if an idempotent program has succeeded, but its output is too large or malformed.
	// Do not retry such a call. It is empty for other errors.
	ErrorCode string `json:"error_code,omitempty"`
}

func decodeCall(path string, raw json.RawMessage) (c Call, err error) {
	_, err = object(path, raw, fields{
		"id":         text(&c.ID),
		"tool":       text(&c.Tool),
		"args":       rawJSON(&c.Args),
		"expires_in": duration(&c.ExpiresIn, 1),
		"parallel":   boolean(&c.Parallel),
		"confirmed":  boolean(&c.Confirmed),
	})
	return c, err
}
