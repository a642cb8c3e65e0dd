package runner

import (
	"sync"
	"time"

	"postrider/internal/sqlite"
)

// slot is the place of one attempt in its tool's queue.
type slot struct {
	q   *queue
	row int64
	// early is the open transaction that stores the call, if the attempt began before its commit.
	early *sqlite.Hold

	function boundTool // nil: none
	endTurn  func()    // of a limitedTool; nil: none
	freed    sync.Once
	awaited  bool // other calls waited for the slot when it was freed
	last     bool // the call has ended, and has unblocked no other
}

// free lets the next call of the tool start.
func (s *slot) free() {
	s.freed.Do(func() {
		if s.function != nil {
			s.function.Release()
		}
		if s.endTurn != nil {
			s.endTurn()
		}
		s.awaited = s.q.leave(s.row)
	})
}

// StartEarly begins the attempt of a call that tx has just stored, so that the call's start can share that commit. The
// tool is invoked after the commit, as always. If StartEarly returns false, the call needs Wake after the commit.
func (r *Runner) StartEarly(tx *sqlite.Tx, tool string, row int64) bool {
	_, key := r.find(tool)
	if _, slow := r.slow.Load(key); slow {
		return false
	}
	limit := r.concurrency(tool)

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.launch == nil || r.halted != "" {
		return false
	}

	s := &slot{q: r.queue(tool), row: row}
	if !s.q.admitEarly(row, limit, func() bool { s.early = tx.Hold(); return s.early != nil }) {
		return false
	}
	r.launch(s)
	return true
}

// allowEarlyStarts sets the function that starts an attempt. With nil, no more of them start early.
func (r *Runner) allowEarlyStarts(launch func(*slot)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.launch = launch
}

// notePreparation remembers whether a tool takes too long to get ready for a transaction to wait for it.
func (r *Runner) notePreparation(key string, took time.Duration) {
	if took < sqlite.SuccessorTimeout {
		r.slow.Delete(key)
	} else if r.hasKey(key) {
		r.slow.Store(key, true)
	}
}
