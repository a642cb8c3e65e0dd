package ops

import (
	"errors"

	"postrider/executor"
)

// RuleError is an executor.ErrInvalid: a request breaks a rule about its arguments. It is worded for the HTTP API. Each
// rule has one value, so that the command line can word it with its flags.
type RuleError struct{ Field, Text string }

func (e *RuleError) Error() string {
	return executor.ErrInvalid.Error() + " " + e.Field + ": " + e.Text
}

func (e *RuleError) Unwrap() error { return executor.ErrInvalid }

// The rules about arguments.
var (
	ErrNegativeStep      = &RuleError{"to", "must not be negative"}
	ErrInvalidBranch     = &RuleError{"expect_branch", "must be a branch ID, which is a ULID of 26 characters"}
	ErrInputsAndAll      = &RuleError{"inputs", "inputs and all_inputs are mutually exclusive"}
	ErrNoAgents          = &RuleError{"agents", "must not be empty; omit it to resume the runs of all agents"}
	ErrEmptyAgent        = &RuleError{"agents", "must not contain an empty string"}
	ErrNoSelection       = &RuleError{"body", "must have exactly one of numbers, run and all"}
	ErrSeveralSelections = &RuleError{"body", ErrNoSelection.Text}
	ErrEmptyRun          = &RuleError{"run", "must not be empty"}
	ErrRowNumbers        = &RuleError{"numbers", "must be positive integers"}
	ErrNegativeAge       = &RuleError{"drop_older", "must not be negative"}
	ErrNoReason          = &RuleError{"reason", "is required, because the agent receives it"}
	ErrInvalidReason     = &RuleError{"reason", "must have at most 1024 bytes and no control characters"}
	ErrEmptyVersion      = &RuleError{"expect_version", "must not be empty"}
	ErrResultOrError     = &RuleError{"body", "must have exactly one of result and error"}
)

// Advice is the next step after a refusal. Each front end words it in its own terms.
type Advice int

// The kinds of advice. Each comment names the fields of Remedy that are set.
const (
	NoAdvice          Advice = iota
	ListRuns                 // the run does not exist
	ListAgents               // the agent was never hosted
	ListSteps                // Run
	ShowRun                  // Run
	ShowOrResumeRun          // Run
	ForceCancel              // Run
	ResumeRemaining          // repeat the request, which stopped halfway
	ListDeadLetters          // Queue
	ListStates               // Queue
	ListNeededRecords        // Run, State
	DropAwaited              // Awaited
	DropRow                  // Queue, Row
	RequeueOrDrop            // Row
	ResumeOrDrop             // Row, and Run and Backlog if they are known
	ReopenOrDrop             // Row, and Run if it is known
	ListCalls                // the call does not exist
	FollowCallStatus         // Call, State
	ListFolds                // the node does not know the fold
	VerifyFold               // the fold does not know the node
	ListNodes                // the fold does not know the node, and the node need not lack events
	StopNode                 // the node may be running
	StartFold                // the node may be running, and the fold is not running or not connected
)

// Remedy is advice with the objects that it applies to.
type Remedy struct {
	Advice    Advice
	Run, Call string
	State     string // the state of the records, or of the call
	Backlog   string // the result of PausedQueue
	Queue     Queue
	Row       int64
	Awaited   []int64 // commands that await a receipt
}

type remedyError struct {
	error
	remedy Remedy
}

func (e *remedyError) Unwrap() error { return e.error }

// RemedyOf returns the remedy for an error of this package, or the zero value if there is none.
func RemedyOf(err error) Remedy {
	if e, ok := errors.AsType[*remedyError](err); ok {
		return e.remedy
	}
	return Remedy{}
}

// suggestIf attaches a remedy to err if it is a target.
func suggestIf(err, target error, remedy Remedy) error {
	if errors.Is(err, target) {
		return &remedyError{err, remedy}
	}
	return err
}
