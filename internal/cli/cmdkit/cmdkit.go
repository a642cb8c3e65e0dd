// Package cmdkit holds what the commands in package cli share with packages doctor and chat: errors with hints and exit
// codes, text that is safe for a terminal, timeouts, and the conversion of flag values to agents and broker options.
package cmdkit

import (
	"os"
	"time"
)

// DatabaseTimeout bounds one database operation, because a long-lived reader makes the WAL grow.
const DatabaseTimeout = time.Minute

// ShutdownTimeout bounds a graceful shutdown, even if a broker, an agent or a disk hangs.
const ShutdownTimeout = 10 * time.Second

// WaitPoll is the interval for polling an input's state; the node cannot wake another process.
const WaitPoll = 100 * time.Millisecond

// Exists reports whether a file or directory is at path.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
