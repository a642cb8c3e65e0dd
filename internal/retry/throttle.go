package retry

import (
	"sync"
	"time"
)

// Throttle limits a repeated log message to one line a minute. The zero value is ready, and it is safe for concurrent use.
type Throttle struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// Allow reports whether the message named by key may be logged now. Give each kind of failure its own key, so that one
// cannot hide another. Keys are never removed, so they must come from a small fixed set.
func (t *Throttle) Allow(key string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, ok := t.last[key]; ok && time.Since(last) < time.Minute {
		return false
	}
	if t.last == nil {
		t.last = map[string]time.Time{}
	}
	t.last[key] = time.Now()
	return true
}
