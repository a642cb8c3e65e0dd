package sqlite

import (
	"slices"
	"sync"
)

// signals lets a unit wake the goroutines of this process that wait for one row, without a query after every commit. A
// signal is only a shortcut: it is not stored, and other processes do not get it. The rows are those of table run.
type signals struct {
	mu    sync.Mutex
	byRow map[int64][]*func(End)
}

// End describes the step that has ended a run.
type End struct {
	Checkpoint int64
	Failed     bool
	State      []byte // listeners must not modify it
}

// Signal wakes the listeners of a row if the unit is committed. They can then read its changes.
func Signal(s *Store, tx *Tx, row int64, end End) {
	tx.AfterCommit(func() {
		s.signals.mu.Lock()
		defer s.signals.mu.Unlock()
		for _, wake := range s.signals.byRow[row] {
			(*wake)(end)
		}
	})
}

// Listen calls wake for each Signal of a row, until stop is called. wake runs on the writer's goroutine, so it must
// not block.
func Listen(s *Store, row int64, wake func(End)) (stop func()) {
	l := &s.signals
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byRow == nil {
		l.byRow = map[int64][]*func(End){}
	}
	l.byRow[row] = append(l.byRow[row], &wake)

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.byRow[row] = slices.DeleteFunc(l.byRow[row], func(other *func(End)) bool { return other == &wake })
		if len(l.byRow[row]) == 0 {
			delete(l.byRow, row)
		}
	}
}
