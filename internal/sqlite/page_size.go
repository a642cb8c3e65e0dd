package sqlite

import "fmt"

// A node's usual commit changes a few bytes in each of about ten tables and indexes, and the WAL stores whole pages. Small pages
// therefore cut its disk writes to under a third, and shorten its fsyncs. A fold commits in large batches, which large pages suit
// better.
const (
	nodePageSize    = 1024
	defaultPageSize = 4096
)

// pageSize returns the page size in bytes for a new file. An existing file keeps its own, but its copies get this one.
func (s Schema) pageSize() int {
	if s.AppID == nodeAppID {
		return nodePageSize
	}
	return defaultPageSize
}

// layoutPragmas returns the statements that must precede all others in an empty file. The driver would apply the same settings
// from a DSN in the wrong order.
func (s Schema) layoutPragmas() string {
	return fmt.Sprintf("PRAGMA page_size = %d; PRAGMA auto_vacuum = INCREMENTAL", s.pageSize())
}
