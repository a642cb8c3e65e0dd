package sqlite

import (
	"log/slog"
	"sync"
	"time"
)

// noticeInterval is the minimum time between two log lines with the same message.
const noticeInterval = time.Minute

// notice is a warning about something that a unit did.
type notice struct {
	message string
	args    []any
}

// Warn logs a warning if the unit commits. A unit cannot use a logger itself, because it may be repeated or rolled back.
// message must be a constant. It is logged at most once a minute: the last of the repeats follows with their count.
func (tx *Tx) Warn(message string, args ...any) {
	tx.AfterCommit(func() { tx.notices.add(notice{message, args}) })
}

// Warnings returns how often the committed units of this store have called Tx.Warn with message.
func (s *Store) Warnings(message string) int64 {
	if s.writer == nil {
		return 0
	}
	l := &s.writer.notices
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.history[message]; h != nil {
		return h.total
	}
	return 0
}

// noticeLog counts notices and logs them, throttled by message.
type noticeLog struct {
	log *slog.Logger

	mu      sync.Mutex
	history map[string]*noticeHistory
}

type noticeHistory struct {
	total    int64
	unlogged int64       // notices since the last line
	last     notice      // the latest of the unlogged notices
	timer    *time.Timer // ends the interval after a line; nil: the next notice is logged at once
}

func (l *noticeLog) add(n notice) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.history[n.message]
	if h == nil {
		h = &noticeHistory{}
		l.history[n.message] = h
	}
	h.total++
	h.unlogged++
	h.last = n
	if h.timer == nil {
		l.flush(h)
		h.timer = time.AfterFunc(noticeInterval, func() { l.endInterval(h) })
	}
}

func (l *noticeLog) endInterval(h *noticeHistory) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.unlogged == 0 {
		h.timer = nil
		return
	}
	l.flush(h)
	h.timer.Reset(noticeInterval)
}

// close logs the notices that are still held back.
func (l *noticeLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.history {
		if h.timer != nil {
			h.timer.Stop()
		}
		l.flush(h)
	}
}

func (l *noticeLog) flush(h *noticeHistory) {
	if h.unlogged > 0 {
		l.log.Warn(h.last.message, append(h.last.args, "count", h.unlogged)...) //nolint:sloglint // callers of Tx.Warn pass constants
		h.unlogged = 0
	}
}
