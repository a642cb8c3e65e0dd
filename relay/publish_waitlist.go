package relay

import (
	"context"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/outbox"
)

// Some brokers handle the messages in flight concurrently, which could turn ON, OFF into OFF, ON. So a message is published
// only after the PUBACK of the previous one on its topic. Until then it stays on the waitlist, with the records that must
// follow it, and other runs continue. Events and commands need no such wait, because their receivers restore the order.
// TestReorderingBrokerCannotReverseATopic.

// At either limit, the outbox is not read until the waitlist has shrunk.
const (
	maxWaiting      = 8 * outbox.Window
	maxWaitingBytes = maxWindowBytes
)

// publication is a record, or the records of a frame, with the encoded message.
type publication struct {
	items   []outbox.Item
	encoded []message // one element
}

// orderedTopic returns the topic whose order applies to an item, or "".
func orderedTopic(it *outbox.Item) string {
	if it.Kind != record.Message || it.Withheld {
		return ""
	}
	return it.Topic
}

type runName struct{ tenant, run string }

// waitlist has the records that were read and cannot be published yet, in the order of Drain. publishLoop owns it.
type waitlist struct {
	entries []publication
	bytes   int64
	runs    map[runName]bool // not branches, because a child branch follows its parent
	topics  map[string]bool
}

func (w *waitlist) add(p publication) {
	if w.runs == nil {
		w.runs, w.topics = map[runName]bool{}, map[string]bool{}
	}

	it := &p.items[0]
	w.entries = append(w.entries, p)
	w.bytes += wireSize(p.encoded)
	w.runs[runName{it.Key.Tenant, it.Key.Run}] = true
	if topic := orderedTopic(it); topic != "" {
		w.topics[topic] = true
	}
}

// addCopy is add for a part of a batch, which the list must not keep in memory as a whole.
func (w *waitlist) addCopy(p publication) {
	w.add(publication{slices.Clone(p.items), slices.Clone(p.encoded)})
}

func (w *waitlist) empty() bool { return len(w.entries) == 0 }

func (w *waitlist) full() bool { return len(w.entries) >= maxWaiting || w.bytes >= maxWaitingBytes }

// long reports whether reads should leave out the list's topics. Such a read visits every run that waits for them, so the list
// first collects enough messages to make that rare.
func (w *waitlist) long() bool { return len(w.entries) >= maxWaiting/8 || w.bytes >= maxWaitingBytes/8 }

// blocked returns the number of runs and topics that have an entry.
func (w *waitlist) blocked() int { return len(w.runs) + len(w.topics) }

// items iterates over the waiting records.
func (w *waitlist) items(yield func(*outbox.Item) bool) {
	for _, p := range w.entries {
		for i := range p.items {
			if !yield(&p.items[i]) {
				return
			}
		}
	}
}

// mustWait reports whether a record follows one on the waitlist, or a message in flight on its topic.
func (s *session) mustWait(it *outbox.Item) bool {
	topic := orderedTopic(it)
	if s.waiting.runs[runName{it.Key.Tenant, it.Key.Run}] || s.waiting.topics[topic] {
		return true
	}
	if topic == "" {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.busyTopics[topic]
}

// releaseTopic lets the next message follow an acknowledged one.
func (s *session) releaseTopic(f *inFlightRecord) {
	for _, m := range f.shipped.Retained {
		s.mu.Lock()
		delete(s.busyTopics, m.Topic)
		s.mu.Unlock()
	}
}

// publishWaiting publishes the entries whose wait is over. On a slow link it stops after readTime, so that fresh records
// get their turn. If ok is false, the rest must be read again.
func (s *session) publishWaiting(ctx context.Context) (ok bool, err error) {
	w := &s.waiting
	entries := w.entries
	w.entries, w.bytes = entries[:0], 0
	clear(w.runs)
	clear(w.topics)

	ok = true
	start, late := time.Now(), false
	for _, p := range entries {
		if ok && !late && !s.mustWait(&p.items[0]) {
			if ok, err = s.publishOne(ctx, p, 0); ok {
				late = time.Since(start) > readTime
				continue
			}
		}
		w.add(p)
	}

	clear(entries[len(w.entries):])
	return ok, err
}

// serveWaitlist publishes the waiting records as PUBACKs arrive, until it is time to read the outbox again. That is when the
// list is empty, or after the last batch's linger. If that was empty, there must also be a chance that the next is not.
func (s *session) serveWaitlist(ctx context.Context, reader *batchReader, last *outboundBatch) error {
	linger, idle := last.linger(), len(last.items) == 0
	if !last.full() { // that read has visited every backlog, which takes long if thousands of runs share a topic
		linger = max(linger, 4*last.took)
	}
	readAt := reader.startedAt.Add(linger)
	timer := time.NewTimer(s.r.o.Poll)
	defer timer.Stop()

	for blocked := s.waiting.blocked(); ; {
		switch ok, err := s.publishWaiting(ctx); {
		case err != nil:
			return err
		case !ok || ctx.Err() != nil:
			return reader.unread(nil)
		case s.waiting.empty():
			return nil
		}

		idle = idle && s.waiting.blocked() == blocked
		if !idle && !s.waiting.full() {
			if time.Until(readAt) <= 0 {
				return nil
			}
			timer.Reset(time.Until(readAt))
		}

		s.r.health.waitingForAcks.Store(true)
		select {
		case <-s.windowFreed: // ackLoop ends the session if no PUBACK arrives
		case <-s.r.wake:
			idle = false
		case <-timer.C:
			idle = false
		case <-ctx.Done():
		}
		s.r.health.publisher.Beat()
		s.r.health.waitingForAcks.Store(false)
	}
}
