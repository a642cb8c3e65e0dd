// Package peerbench contains only a benchmark that compares Postrider with DBOS Transact for Go. It is a module of its own, so
// that Postrider does not depend on DBOS. The directory also has the DBOS for Python workflow that package sdktest measures.
package peerbench
