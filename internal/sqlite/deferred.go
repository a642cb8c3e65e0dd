package sqlite

import "slices"

// Deferred is a unit that starts no transaction of its own. It joins the next transaction of its store, and so shares that
// fsync and the pages that both change.
type Deferred struct {
	w *writer
	r *request
}

// Defer queues unit for the next transaction that another write starts, and returns at once. The caller must call Finish.
func (s *Store) Defer(unit Unit) *Deferred {
	d := &Deferred{s.writer, &request{unit: unit, deferred: true, done: make(chan error, 1)}}
	if w := s.writer; w != nil {
		w.deferredMu.Lock()
		defer w.deferredMu.Unlock()
		w.deferred = append(w.deferred, d.r)
	}
	return d
}

// Finish withdraws the unit if no transaction has taken it, and otherwise waits for that transaction. It reports whether the
// unit is known to be committed.
func (d *Deferred) Finish() (committed bool) {
	if d.w == nil {
		return false
	}
	d.w.deferredMu.Lock()
	i := slices.Index(d.w.deferred, d.r)
	if i >= 0 {
		d.w.deferred = slices.Delete(d.w.deferred, i, i+1)
	}
	d.w.deferredMu.Unlock()
	return i < 0 && d.w.await(d.r) == nil
}

// withDeferred puts the deferred units before those of a group, so that the group sees their changes. An empty group stays
// empty.
func (w *writer) withDeferred(group []*request) []*request {
	w.deferredMu.Lock()
	defer w.deferredMu.Unlock()
	if len(group) > 0 && len(w.deferred) > 0 {
		group, w.deferred = append(w.deferred, group...), nil
	}
	return group
}
