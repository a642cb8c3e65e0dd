// Package durable declares typed tools, workflows and agents, which a node runs with its guarantees. Start with
// [NewTool], [NewWorkflow] and [App]. Package cli gives the program a command line, and package durabletest tests it.
// Package durablevet checks the source of its workflows.
//
// # Workflows
//
// A workflow is an ordinary function. Any step may replay it from its first line, with the recorded results, until it
// has to wait. The step then ends the function with [runtime.Goexit], which runs its deferred functions. So:
//
//   - Locks, files, network requests and deferred cleanup belong in a tool or in [Run], and never in a workflow.
//   - A workflow must do the same each time. Take the time from [Workflow.Now], and whatever else varies from a tool or
//     from [Run]. Sort the keys of a map before you range over it.
//   - Wait only through this package. Use [Go] in place of the go statement, and [Workflow.Sleep] in place of time.Sleep.
//
// A deferred operation, such as defer w.Publish(m), takes effect only when the function really returns.
//
// # Values
//
// Inputs, arguments, results and states are stored as JSON. A type with an unexported field is refused, because that
// field would be lost. So is a value that JSON would change, such as a string that is not valid UTF-8. A [time.Time] keeps
// its instant and its offset, but not the rules of its zone.
//
// A new input or argument must have every field that is not a pointer, omitempty or omitzero. Unknown members are ignored.
// A stored value may lack such a field, unless it also has a value that no field reads: the field may then have been
// renamed, and the run pauses.
//
// An MQTT payload is given to a string or a []byte as it is, and is read as JSON for any other type. A number may also
// be written as +021.5, and a bool as ON or OFF. The type struct{} accepts any data.
//
// # Errors
//
// An operation of a workflow returns a [*Failure] if its action has not happened, or one of [ErrTimeout],
// [ErrCancelled] and [ErrUncertain]. Only the text of these errors is published. The text of any other error stays on
// the node, because it may hold a secret.
//
// A panic, a misuse of this package, or code that no longer matches a run's journal is a bug. The run pauses, and
// continues when the code has been fixed and the run is resumed.
package durable
