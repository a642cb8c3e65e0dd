// Package fold is the consumer of Postrider's events. It reads events from an MQTT broker, stores each one exactly once
// in a SQLite database, and derives the history of every run from the stored events.
//
// The API of this package is [Open], [Fold.Follow] and the queries, which docs/embedding.md lists. The rest, such as the
// subscriber and the upkeep of the database, is no API and may change in any release.
//
// # Read first
//
//	Arrive               apply_message.go  parses a message
//	Fold.Apply           apply.go          stores a batch of messages in one transaction
//	batch.insertOnce     apply_dedup.go    inserts an event under its key; this is why a duplicate counts once
//	batch.insertVersion  apply_dedup.go    tells a duplicate from a conflict if the key exists
//	Subscriber.receive   subscriber.go     calls Apply, and then acknowledges the messages to the broker
//
// # The fold rule
//
// Delivery is at least once, so events can arrive twice, late or out of order. A rewind or a restore at the node can
// also undo events that the fold has already received. The fold therefore never relies on the order of arrival:
//
//   - Every event is stored under its key, (BranchKey, LSN). A branch is one line of a run's history, and the LSN is
//     the event's position in that branch. A rewind or a restore opens a new branch that forks from an earlier one.
//   - The newest branch of a run is its live branch. The run's history, called its lineage, consists of the live branch
//     and the part of each ancestor up to the fork. Events outside the lineage are abandoned.
//   - Every event carries the LSN of the event before it (prevlsn), which reveals gaps. The fold shows the lineage up
//     to the first gap. Later events are parked until the gap is filled.
//
// This is the fold rule. schema.sql states it in full and implements it as views over the stored events.
// docs/reference/wire-protocol.md describes it for authors of consumers in other languages.
//
// A [Fold] is the database. A [Subscriber] feeds it from a broker and asks the nodes to resend missing events.
// [Fold.Show] reads the history of a run, and [Fold.Verify] reports gaps and conflicts.
//
// # Guarantees
//
//   - Each batch of messages is stored in one transaction. A message is acknowledged to the broker only after that
//     transaction has committed.
//   - A redelivery changes nothing except a counter. Different content under an existing key is a conflict. Both
//     versions are kept, and the one with the smaller content hash is shown, unless a restored node confirms the
//     other. The conflict is logged at Error level, counted in a metric and reported by Verify.
//   - The order of arrival does not matter. After any mix of duplication, reordering, lost acknowledgements, crashes
//     and rewinds, Show and Verify return the same results as after a single in-order delivery, except for the number
//     of duplicates.
//   - Missing events are detected. Events that follow a gap are parked and not shown.
//   - Events that stay missing, and online nodes that do not answer a probe, degrade [Subscriber.Health] and fail
//     Verify. So do permanently lost events that were shipped after the fold joined, until [Fold.Accept].
//     [Fold.Retire] exempts a node until it returns.
//   - A malformed message never blocks valid events. It is stored separately, counted and acknowledged.
//
// # Files
//
//	fold.go           opens the database
//	schema.sql        the tables, and the fold rule as views
//	apply*            parses messages, and stores a batch in one transaction
//	subscriber*       runs the broker session, and chooses the topic of each request
//	lineage.go        reads the histories of a run
//	feed*             decides which events are visible, and writes and reads the change feed
//	query*            reads runs, events, branches, nodes and gaps
//	verify*           checks the stored events, alone or against a node's database
//	scope.go          stores the tenant and the partitions that the fold follows
//	gaps.go           finds the missing events of a run
//	marks.go          tracks the events that a node has reported as undeliverable
//	alarms.go         stores the silent nodes and the lasting gaps, for other processes
//	repair*           requests heads and resends
//	monitor*          tracks node presence, polls the nodes, and reports missing events
//	loss*             finds the events that a node deleted before they arrived, and accepts losses
//	lag.go            finds out whether the fold is falling behind its broker
//	retention*        prunes old events, and forgets expired runs
//	retire*           stops monitoring a node until it returns
//	node*             stores what each node reports about itself, and exports the metrics of nodes with trouble
//	public_url.go     stores the URL of each node's console
//	original_name.go  stores the text from which a run's name was derived
//	waiting.go        tracks the paused runs, and the calls that wait for an operator
//	metrics.go        the fold's own Prometheus metrics
//	upgrade.go        fills the tables of newer schema versions
package fold
