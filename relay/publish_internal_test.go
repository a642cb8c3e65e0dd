package relay

import (
	"maps"
	"slices"
	"testing"
	"time"

	"postrider/outbox"
)

// With one run per message, a session that remembered every branch would grow for as long as it stays connected.
func TestSessionForgetsShippedBranches(t *testing.T) {
	t.Parallel()
	s := &session{lastPublished: map[int64]int64{1: 5, 2: 5, 3: 5}, committed: map[int64]int64{1: 5, 2: 4}}
	s.pruneCursor(&outbox.Cursor{})
	if want := map[int64]int64{2: 5, 3: 5}; !maps.Equal(s.lastPublished, want) {
		t.Errorf("the session remembers %v, want only the branches with records in flight: %v", s.lastPublished, want)
	}
}

func TestLingerGrowsWithTheBatchUntilThereIsABacklog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		records, size int
		want          time.Duration
	}{{1, 100, minLinger}, {10, 100, 20 * time.Millisecond}, {drainLimit - 1, 100, maxLinger}, {drainLimit, 100, 0}, {4, 256 << 10, 0}} {
		batch := outboundBatch{budget: maxReadBytes, limit: drainLimit, items: make([]outbox.Item, c.records), messages: slices.Repeat([]message{{payload: make([]byte, c.size)}}, c.records)}
		if got := batch.linger(); got != c.want {
			t.Errorf("after %d records of %d bytes: got %s, want %s", c.records, c.size, got, c.want)
		}
	}
}
