// Package relay connects a node to an MQTT broker. A [Relay] publishes committed records from the outbox, at least once
// and in LSN order within each branch. A [Receiver] stores the inputs that arrive from the broker.
//
//	executor ─▶ outbox ─▶ Relay ────▶ broker ─▶ folds, other nodes, devices
//	executor ◀─ inbox ◀── Receiver ◀─ broker ◀─ other nodes, MQTT clients
//
// The executor never waits for the broker. It commits each step's records to the outbox and calls [Relay.Notify], which
// only wakes the relay. Broker and relay errors therefore never reach a run.
//
// # Sessions
//
// [Relay.Run] supervises one session at a time. A session is one connection to the broker. It reads pending records
// from the outbox and publishes them at QoS 1, with a limited number in flight (the window). A record counts as shipped
// only after its PUBACK has arrived on the connection that sent it. The session then advances the branch's shipped
// mark, which is the last shipped LSN.
//
// Any error or panic while shipping records ends the session, and Run starts a new one after a backoff. The new session
// continues from the shipped marks, so it may publish a record a second time. Folds discard such duplicates by
// (BranchKey, LSN). The outbox is the only queue, and only Run reconnects: the MQTT client neither stores messages nor
// reconnects by itself.
//
// # One relay per database
//
// Run holds an OS lock on a file next to the database, so a second relay waits. Each session also takes a lease with a
// new fence number and passes that number with its writes. The outbox rejects writes with an old fence, so a session
// that has been replaced cannot change anything. [Birth] detects a copy of the database, which the lock cannot do.
//
// # Files
//
// The path of a record, in reading order:
//
//	relay.go              the options, New and Notify
//	supervisor.go         Run: the lock, and the reports of failed sessions
//	reconnect.go          the loop of sessions, which the receiver shares
//	session.go            one connection and its goroutines
//	publish_read.go       reads and encodes the pending records
//	publish.go            publishes them within the window
//	publish_ack.go        waits for PUBACKs
//	publish_ack_batch.go  commits the shipped marks
//
// A file's prefix names its job:
//
//	publish   ships records singly or in batches, orders retained messages, detects poison records, and sends outside the window
//	receiver  subscribes to inputs, commits and acknowledges them, selects retained messages, and measures gaps
//	birth     checks and announces the node's state, and keeps the receiver away from another database's inputs
//	repair    replies to folds that request heads or missing events, and announces new heads
//	command   sends and applies receipts, retries commands, and forwards the inputs of best-effort routes
//	device    runs a second publisher and receiver for a device broker, moves the rules' subscriptions, and keeps the status
//	broker    settles the records of a node whose broker is off
//	topic     probes the broker's ACL, and chooses the named or the legacy topic
//
// Poison records are found by experiment, because MQTT 3.1.1 has no negative acknowledgement. The relay sends a suspect
// record alone between two probes, which tells a rejected record from an outage.
package relay
