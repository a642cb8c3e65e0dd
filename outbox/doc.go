// Package outbox is the durable queue between the executor and the relay.
//
// This package is no API, and may change in any release; docs/embedding.md lists the packages that are.
//
// # Read first
//
//	Append        outbox.go     writes a step's records in the step's transaction
//	Outbox.Drain  drain.go      reads pending records, and does not remove them
//	Outbox.Ack    drain_ack.go  marks records as shipped, after the broker has acknowledged them
//
// # Delivery
//
// Append writes a step's records inside the step's own transaction. Drain returns pending records without removing
// them, in ascending LSN order within each branch. It serves branches and tenants in turn, and returns the records that
// a parent branch keeps in the lineage before those of its child.
//
// A record has no flag of its own. It is pending while shipped < LSN ≤ exportable on its branch. Once the broker has
// acknowledged the records, Ack or DeferAck raises shipped; both end in the UPDATE of Outbox.advance. A record that the
// relay skips, and a dead letter, are passed in the same way. A rewind lowers exportable, so Drain never returns the
// unshipped records beyond it.
//
// Every read for publishing verifies the record's checksum. A damaged record blocks only its own branch; see damage.go.
//
// The messages on one topic leave in commit order, across branches; see topic_order.go.
//
// A relay session starts by calling Lease, and passes the returned fence to every method that records the result of a
// send. Once a newer lease exists, those methods change nothing and return ErrFenced.
//
// # Holding a branch back
//
// A reason for a branch to wait while the others ship has a place in each of these functions:
//
//	Outbox.drainBranch  drain.go            returns no records of the branch
//	Outbox.UntilRetry   drain_due.go        tells an idle relay when to drain again, if no commit ends the wait
//	Outbox.overtakes    topic_order.go      lets other branches pass on a shared topic, where they would wait as well
//	Outbox.readSuspect  drain_probation.go  reads a record on probation or a requeued one, which Drain does not return
//
// Package relay describes the other ways to hold a record back.
//
// # Files
//
//	outbox.go        Outbox and Append
//	drain*           reading and acknowledging pending records; batches; probation
//	topic_*          the order of the messages on one topic
//	device*          the second queue of a branch, which holds the messages for a device broker
//	command_*        receipts and resends of commands; new keys and command IDs after a restore
//	repair_*         heads and resends for a fold that has missed events
//	folds.go         the API of internal/folds, which tracks the confirmations of folds
//	damage*          checksums, verified reads and reports of damaged records
//	query_*          lists, counts, metrics and history for operators
//	broker_off.go    settles the records of a node whose broker is off
//	deadletter.go    dead letters, and the results of requeueing them
//	expiry.go        finds the records that expire unsent
//	lease.go         the relay lock, the lease and its fence
//	nodestate.go     the database's identity and epoch
//	restore.go       lets the messages expire that a restored database must not send
//	rewind.go        the records that a rewind withholds or cannot undo
//	subscription.go  the filters of the node's persistent MQTT session
package outbox
