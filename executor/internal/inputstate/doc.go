// Package inputstate is the state machine of an input. It writes an input's state, its failed attempts and its run in
// table inbox, whose columns schema.sql describes. TestOnlyInputstateWritesTheInbox names the table's other writers.
//
// Package inbox inserts an input as pending or dead. From then on, each transition is one function:
//
//	Function  From                  To           Also
//	Consume   pending               consumed
//	Cancel    pending               cancelled
//	Refuse    pending               dead         stores the traceback
//	Replace   pending               pending      changes the ID and the data, and clears the failed attempts
//	HandOver  pending               handed-over  clears the last error
//	Drop      pending, dead         dropped
//	Requeue   consumed, cancelled,  pending      clears the failed attempts, corrects the times, and exempts the input
//	          dead, dropped                      from --max-age and --latest
//
// The outcome withdrawn is a deferred deletion of a consumed input, so package retention sets it.
//
// A function works in its caller's transaction, and has its guard in the WHERE clause: an input in any other state stays
// unchanged. An input that is no longer pending loses the time of its next attempt, but keeps the count of failed ones.
//
// The table has no triggers or counters, and the functions write no other table. The caller tells the input's run
// (runstate.Withdraw, runstate.WakeForRequeued), maintains its ID in table seen, and answers it if it is a question.
//
// Its tests are in packages executor and admin.
package inputstate
