package testkit

import (
	"log/slog"
	"strings"
	"sync"
)

// Log collects output that a test reads while other goroutines write. The zero value is ready.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Count returns how often s has been written.
func (l *Log) Count(s string) int { return strings.Count(l.String(), s) }

// Logger returns a logger that writes text lines of level Info and above to l.
func (l *Log) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }
