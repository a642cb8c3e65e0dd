package relay

import (
	"context"

	"postrider/internal/record"
	"postrider/outbox"
)

// Drain returns a topic's messages in commit order, except for those that were overtaken or requeued. Such a message must
// not follow a later-committed one. What the relay does with a message depends on the later ones on its topic:
//
//	one has a committed PUBACK   skip the message; see skipOvertaken
//	one is in flight             wait until its PUBACK is committed, and then skip the message
//	none was sent                publish the message; a later one that is pending will follow it
//
// If the awaited PUBACK does not arrive, the session ends and both messages are still pending. Skipping without the
// wait would not be safe: the branch's next records would overtake a message that may have to be sent after all.

// awaitMessageOrder waits until the order of a record shows whether it is superseded. The order of anything but a
// message is zero, which is not superseded. Only publishLoop may call it.
func (s *session) awaitMessageOrder(ctx context.Context, it *outbox.Item) (outbox.RetainedOrder, error) {
	if it.Kind != record.Message || it.Withheld {
		return outbox.RetainedOrder{}, nil
	}

	for ctx.Err() == nil {
		// Read this first: ackLoop forgets a message only after its commit, so one of the two reads finds it.
		sent := s.uncommittedPosition(it.Topic)
		order, err := s.r.box.RetainedOrder(ctx, it)
		switch {
		case err != nil || order.Superseded():
			return order, err
		case order.Incomplete:
			if err := s.r.box.TrackShipped(ctx, s.fence); err != nil {
				return order, err
			}
		case sent > order.Position:
			waiting := s.r.health.waitingForAcks.Swap(true)
			s.waitWhile(ctx, func() bool { return s.uncommittedPosition(it.Topic) != 0 })
			s.r.health.publisher.Beat() // before the health check expects heartbeats again
			s.r.health.waitingForAcks.Store(waiting)
		default:
			return order, nil
		}

		s.r.health.publisher.Beat()
	}
	return outbox.RetainedOrder{}, context.Cause(ctx)
}

// awaitTopicOrder is awaitMessageOrder without the lookup for a message that continues a series of its branch.
func (s *session) awaitTopicOrder(ctx context.Context, it *outbox.Item) (outbox.RetainedOrder, error) {
	if it.Kind != record.Message || it.Withheld {
		return outbox.RetainedOrder{}, nil
	}
	if s.inOrder[it.Topic] == it.Branch {
		return outbox.RetainedOrder{Position: it.ID}, nil
	}

	order, err := s.awaitMessageOrder(ctx, it)
	delete(s.inOrder, it.Topic)
	if order.Position == it.ID && !order.Superseded() {
		s.inOrder[it.Topic] = it.Branch
	}
	return order, err
}

// skipOvertaken notes in shipped that a message is skipped for a later one. A retained message is a state, which the later
// one replaces. Any other may be an entry in a log, so it becomes a dead letter, which is sent if an operator requeues it.
func (r *Relay) skipOvertaken(shipped *outbox.Shipped, it *outbox.Item) {
	if it.Retain {
		shipped.Superseded = []int64{it.LSN}
		return
	}

	shipped.Overtaken = []outbox.Overtaken{{LSN: it.LSN, ID: it.ID}}
	if r.throttle.Allow("overtaken") {
		r.log.Error("message becomes a dead letter, because a later one on its topic was sent first",
			"tenant", it.Key.Tenant, "run", it.Key.Run, "topic", it.Topic)
	}
}

// uncommittedPosition returns the position of the last message that was sent on a topic, or 0 if its PUBACK is
// committed.
func (s *session) uncommittedPosition(topic string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.uncommitted[topic]
}

// messagesSent notes that messages are in flight.
func (s *session) messagesSent(sent []outbox.Retained) {
	for _, m := range sent {
		s.mu.Lock()
		s.uncommitted[m.Topic] = m.Position
		s.mu.Unlock()
	}
}

// messagesCommitted forgets messages whose PUBACKs are committed. The caller holds s.mu.
func (s *session) messagesCommitted(acked []outbox.Retained) {
	for _, m := range acked {
		if s.uncommitted[m.Topic] == m.Position {
			delete(s.uncommitted, m.Topic)
			s.windowFreed.Signal()
		}
	}
}
