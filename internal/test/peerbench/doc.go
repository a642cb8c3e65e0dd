// Package peerbench contains only benchmarks that compare Postrider with DBOS Transact and Restate, each with its Go SDK.
// It is a module of its own, so that Postrider depends on neither. The directory also has the Python apps for DBOS and
// Restate that package sdktest measures.
package peerbench
