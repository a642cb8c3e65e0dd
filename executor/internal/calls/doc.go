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
// A call that waits to start becomes cancelled if it is cancelled, expires, or is undone by a rewind. If it may have been
// performed, it becomes uncertain instead. A restore makes every unfinished call uncertain. For an unattended agent,
// the runner gives up an uncertain call, which is then done with the outcome uncertain.
//
// A transactional call goes from pending to done in one transaction, so it is never uncertain.
//
// A call that finishes delivers one result, unless its step was undone. That input counts as created by the call's step,
// so a rewind removes or redelivers it like a command that the run sent to itself.
//
// call.go loads and stores a call, create.go adds those of a step, start.go starts one, result.go ends one together with
// its next step, cancel.go cancels and expires them, decide.go guards an operator's decision and replaces a resolved
// result, and status.go has the other transitions.
// Package callorder decides which calls may start.
// held.go holds and releases calls while an approval pattern matches no tool.
//
// Its tests are in packages executor and runner.
package calls
