// Package postgres copies a fold's view events to the table postrider.events in PostgreSQL, and compares the two.
//
// Rows and the cursor that follows them commit in one transaction, so a crash on either side neither loses nor repeats an
// update. Each partition has one writer: the fold that claimed it last. PostgreSQL decides where the sink resumes. If its cursor
// is of no use, the sink reports the pruned events that PostgreSQL lacks, and replays what the fold still has. It does
// the same when the row that it wrote last is gone, and retention waits for that check; see witness.go.
//
// The package keeps no state in a session: it uses no named prepared statements, session settings or session locks.
package postgres
