// Package relay connects a node to an MQTT broker. A [Relay] publishes committed records from the outbox, at least once
// and in LSN order within each branch. A [Receiver] stores the inputs that arrive from the broker.
//
//	executor ─▶ outbox ─▶ Relay ────▶ broker ─▶ folds, other nodes, devices
//	executor ◀─ inbox ◀── Receiver ◀─ broker ◀─ other nodes, MQTT clients
//
// The executor never waits for the broker. It commits each step's records to the outbox and calls [Relay.Notify], which
// only wakes the relay. Broker and relay errors therefore never reach a run.
//
// This package is no API, and may change in any release; docs/embedding.md lists the packages that are.
//
// # Read first
//
// The path of a record, in reading order:
//
//	Relay.Run            supervisor.go         restarts failed sessions, so that no error leaves the relay
//	session.publishLoop  publish.go            drains a batch from the outbox, and admits and publishes each record
//	session.admit        publish_admit.go      waits until a record may be published
//	session.ackLoop      publish_ack.go        waits for the PUBACKs, in publish order
//	ackBatch.add         publish_ack_batch.go  collects them for outbox.Outbox.Ack or DeferAck, which marks the records shipped
//	Receiver.consume     receiver_batch.go     commits inputs, and only then acknowledges them to the broker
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
// Poison records are found by experiment, because MQTT 3.1.1 has no negative acknowledgement. The relay sends a suspect
// record alone between two probes, which tells a rejected record from an outage.
//
// # One relay per database
//
// Run holds an OS lock on a file next to the database, so a second relay waits. Each session also takes a lease with a
// new fence number and passes that number with its writes. The outbox rejects writes with an old fence, so a session
// that has been replaced cannot change anything. [Birth] detects a copy of the database, which the lock cannot do.
//
// # Holding a record back
//
// A pending record can be kept from the broker in three ways. The effect on the other records decides which:
//
//   - Its branch waits, and the others ship. That belongs in the outbox; see "Holding a branch back" in its package
//     comment. Examples are probation, a damaged record, and a parent branch that must go first.
//   - All records wait, or the batch is read again. That belongs in session.admit. Examples are a full window, a receiver
//     that is about to subscribe, and a rewind since the read.
//   - It is never sent, and its branch continues. isSent decides that, and Relay.noteOutcome passes the reason to the outbox.
//     Examples are expired and superseded messages.
//
// Not everything that is published passes those places:
//
//	what                                        sent by                    Drain  admit  isSent
//	a pending record                            session.publishItem        yes    yes    yes
//	a compressed batch of pending events        session.publishFrame       yes    yes    no
//	a record on probation, or a requeued one    session.tryRecord          no     no     yes
//	a shipped command without a receipt         commandSender.retryBurst   no     no     no
//	a shipped event that a fold has requested   replySender.publish        no     no     no
//
// # Parts
//
// The package has five parts. Each owns the fields of the types in its files, and the others only call its methods;
// TestRelayPartsOwnTheirState checks that. The constructors connect them.
//
//	publishing  Relay, session               ships the outbox, and runs the loops of the other parts on its connection
//	receiving   Receiver                     commits inputs, and passes control messages to the other parts
//	presence    Birth                        announces the node's state, and decides whether the database may use its name
//	repair      repairer                     answers the folds that ask for heads or missing events
//	commands    commandSender, peerExchange  retries commands until they have receipts, and keeps them in order
//
// # Files
//
// Publishing:
//
//	relay.go       the options, New and Notify
//	supervisor.go  Run: the lock, and the reports of failed sessions
//	session.go     one connection and its goroutines
//	dial.go        adapts the timeouts to a new connection
//	publish*       the path above; also compressed batches, the order on a topic, poison records and the sideChannel
//	broker_off.go  settles the records of a node whose broker is off
//	device*        a second publisher and receiver for a device broker, and the node's status there
//	health.go      Health and CheckProgress
//	metrics.go     the metrics of publishing
//
// The other parts:
//
//	receiver*  subscriptions, retained messages, control messages, and the gaps in reception
//	birth*     the check of the node's state, its announcements, and the admission of the receiver
//	repair*    heads and resends
//	command*   receipts, retries, command order, other nodes' states, and the inputs of best-effort routes
//
// Shared by all parts:
//
//	shared.go       the settings that the parts share, and a message
//	reconnect.go    the loop of sessions, and the reasons for which one ends
//	concurrency.go  actors, locks and cooldowns
package relay
