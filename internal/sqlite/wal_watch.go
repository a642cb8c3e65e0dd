package sqlite

import "sync"

// walWatch tells idle pollers of the next write to the WAL, by any process. Each notification is requested separately, so that
// a busy store pays nothing for it.
type walWatch struct {
	mu      sync.Mutex
	request func() error  // makes the kernel report the next write; nil unless Store.WatchWAL is running
	written chan struct{} // nil unless a notification was requested
}

// nextWrite returns a channel that is closed after the next write, or earlier. It returns nil if writes cannot be reported.
func (w *walWatch) nextWrite() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.written == nil && w.request != nil && w.request() == nil {
		w.written = make(chan struct{})
	}
	return w.written
}

// notify reports a write, and sets the function that requests the next notification.
func (w *walWatch) notify(request func() error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.written != nil {
		close(w.written)
	}
	w.request, w.written = request, nil
}
