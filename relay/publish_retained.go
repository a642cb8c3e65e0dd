package relay

import (
	"cmp"
	"context"
	"slices"

	"postrider/outbox"
)

// A retained message must not follow a later-committed one on its topic, or the broker would keep the older value. What
// the relay does with a retained message depends on the later ones on its topic:
//
//	one has a committed PUBACK   skip the message as superseded
//	one is in flight             wait until its PUBACK is committed, and then skip the message
//	none was sent                publish the message; a later one that is pending will follow it
//
// If the awaited PUBACK does not arrive, the session ends and both messages are still pending. Skipping without the
// wait would not be safe: the branch's next records would overtake a message that may have to be sent after all.

// awaitRetainedOrder waits until the order of a record shows whether it is superseded. The order of anything but a
// retained message is zero, which is not superseded. Only publishLoop may call it.
func (s *session) awaitRetainedOrder(ctx context.Context, it *outbox.Item) (outbox.RetainedOrder, error) {
	if !it.Retain || it.Withheld {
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

// uncommittedPosition returns the position of the last retained message that was sent on a topic, or 0 if its PUBACK is
// committed.
func (s *session) uncommittedPosition(topic string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.retained[topic]
}

// retainedSent notes that a retained message is in flight, and returns the value for Shipped.Retained.
func (s *session) retainedSent(it *outbox.Item, order outbox.RetainedOrder) []outbox.Retained {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retained[it.Topic] = order.Position
	return []outbox.Retained{{Topic: it.Topic, Position: order.Position}}
}

// retainedCommitted forgets retained messages whose PUBACKs are committed. The caller holds s.mu.
func (s *session) retainedCommitted(acked []outbox.Retained) {
	for _, m := range acked {
		if s.retained[m.Topic] == m.Position {
			delete(s.retained, m.Topic)
			s.wakePublisher()
		}
	}
}

// orderRetained sorts a batch into commit order if it has retained messages on one topic out of that order. The
// publisher then waits only for messages of earlier batches: about one round trip per batch, not one per turn of a
// branch. IDs ascend within a branch and from parent to child, so those orders are kept.
func orderRetained(items []outbox.Item) {
	last := map[string]int64{}
	for i := range items {
		it := &items[i]
		if !it.Retain {
			continue
		}

		if it.ID < last[it.Topic] {
			slices.SortFunc(items, func(a, b outbox.Item) int { return cmp.Compare(a.ID, b.ID) })
			return
		}
		last[it.Topic] = it.ID
	}
}
