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
// [Relay.Run] supervises one session at a time. A session is one connection to the broker. It reads pending records from
// the outbox and publishes them at QoS 1, with a limited number in flight (the window). A record counts as shipped only
// after its PUBACK has arrived on the connection that sent it. The session then advances the branch's shipped mark, which
// is the last shipped LSN.
//
// Any error or panic while shipping records ends the session, and Run starts a new one after a backoff. The new session
// continues from the shipped marks, so it may publish a record a second time. Folds discard such duplicates by
// (BranchKey, LSN). The outbox is the only queue, and only Run reconnects: the MQTT client neither stores messages nor
// reconnects by itself.
//
// # One relay per database
//
// Run holds an OS lock on a file next to the database, so a second relay waits. Each session also takes a lease with a
// new fence number and passes that number with its writes. The outbox rejects writes with an old fence, so a session that
// has been replaced cannot change anything. [Birth] detects a copy of the database, which the lock cannot do.
//
// # Files
//
// The path of a record, in reading order:
//
//	supervisor.go     Run: the lock, restarts and backoff
//	session.go        one connection and its goroutines
//	publish.go        reads the outbox and publishes within the window
//	publish_ack.go            waits for PUBACKs and commits the shipped marks
//	publish_retained.go       keeps an older retained message from replacing a newer one
//
// Failure handling and other traffic:
//
//	publish_probation.go      distinguishes a poison record from an outage
//	birth*.go         checks, announces and maintains the node's state
//	birth_admission.go      keeps the receiver away from another database's inputs
//	birth_shared_id.go      copes with a broker that gives all connections one client ID
//	command_restored_peers.go repeats commands after their receiver was restored
//	dial.go           adapts the PUBACK timeout to the link, and interrupts a blocked Publish at shutdown
//	repair_resend.go         replies to folds that request heads or missing events
//	repair_sync_queue.go     holds the requests that await a reply
//	repair_reply_sender.go   publishes the replies, pipelined
//	repair_announce_heads.go sends the heads of new shipments without a request
//	repair_fold_status.go    answers the probes of folds, and passes on their confirmations
//	command_retry.go  resends commands until their receipts arrive
//	command_forward.go        publishes the inputs of best-effort routes
//	publish_outofband.go      sends replies, retries and forwarded inputs outside the window
//	receiver*.go      subscribes to inputs, commits them and acknowledges them
//	receiver_unmatched.go      reports messages that match no rule, and subscriptions that will not work
//	command_receipts.go       sends and applies command receipts
//	topic_choice.go   chooses the named or the legacy topic for heads and commands
//	topic_access.go   finds out which of those topics the broker allows
//	repair_queued_syncs.go   detects a broker that queues sync requests for an offline node
package relay
