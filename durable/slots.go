package durable

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// maxInFlight limits the functions of an app that run at once. It is half the usual limit on open files.
	maxInFlight = 512

	// hangsAfter is how long all slots may be taken by the same functions before health reports that.
	hangsAfter = time.Minute
)

// slots admits the functions of Run of all workflows of an app.
type slots struct {
	taken chan struct{} // has an item for each function in flight

	mu        sync.Mutex
	holders   map[*job]slotHolder
	lastTaken time.Time
}

type slotHolder struct{ workflow, run string }

// take waits for a slot, and reports whether it has got one before ctx has ended.
func (s *slots) take(ctx context.Context, j *job, holder slotHolder) bool {
	select {
	case s.taken <- struct{}{}:
	case <-ctx.Done():
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders[j] = holder
	s.lastTaken = time.Now()
	return true
}

func (s *slots) free(j *job) {
	s.mu.Lock()
	delete(s.holders, j)
	s.mu.Unlock()
	<-s.taken
}

// HangingFunctions describes the workflow's share of the slots, if no function of the app can start or has returned lately.
func (h *hostedWorkflow) HangingFunctions() []string {
	s := &h.slots
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.holders) < maxInFlight || time.Since(s.lastTaken) < hangsAfter {
		return nil
	}

	var runs []string
	for _, holder := range s.holders {
		if holder.workflow == h.name {
			runs = append(runs, holder.run)
		}
	}
	if len(runs) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("workflow %s has %d functions of Run that have not returned for over a minute, such as that "+
		"of run %s; all %d slots are taken, so no other can start", h.name, len(runs), slices.Min(runs), maxInFlight)}
}
