// Package peerbench contains only benchmarks that compare Postrider with DBOS Transact for Go. It is a module of its own, so
// that Postrider does not depend on DBOS. The directory also has the Python apps for DBOS and Restate that package
// sdktest measures.
package peerbench
