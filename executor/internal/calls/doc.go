// Package calls stores tool calls and changes their status. Every function works in its caller's transaction, so a
// change, its event and the input with the call's result commit together.
//
//	                    approve             start
//	awaiting_approval ──────────▶ pending ─────────▶ started ──────▶ done
//	    │                          ▲   ▲                │             ▲
//	    │ reject                   │   └─ not reached ──┤             │ resolve
//	    ▼                          │                    ▼             │
//	 rejected                      └───── retry ──── uncertain ───────┘
//
// A rewind cancels the calls of undone steps, unless they may have been performed. A restore makes every unfinished
// call uncertain.
//
// Only the oldest unfinished call of a run can start. A call that becomes done or rejected delivers one result, unless
// its step was undone. That input counts as created by the call's step, so a rewind removes or redelivers it like a
// command that the run sent to itself.
//
// call.go loads and stores a call, create.go adds those of a step, and status.go has the transitions.
package calls
