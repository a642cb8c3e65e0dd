// Package peerbench contains only benchmarks that compare Postrider with DBOS Transact and Restate, each with its Go SDK,
// and with River and a plain outbox table. It is a module of its own, so that Postrider depends on none of them. The
// directory also has the Python apps for DBOS and Restate that package sdktest measures.
package peerbench
