package relay

import (
	"context"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/outbox"
)

// publishLoop ships pending records until ctx ends or an error occurs. It only sends them: ackLoop waits for their PUBACKs,
// and acknowledges them in the outbox.
func (s *session) publishLoop(ctx context.Context, reader *batchReader) error {
	for ctx.Err() == nil {
		batch, err := s.drain(ctx, reader)
		if err != nil {
			return err
		}
		if len(batch.items) == 0 {
			return nil
		}

		sent, err := s.publishBatch(ctx, batch)
		if err != nil {
			return err
		}

		if sent < len(batch.items) || ctx.Err() != nil { // the rest is still pending, so drain returns it again
			if err := reader.unread(batch.items[sent:]); err != nil {
				return err
			}
			continue
		}
		s.pace(ctx, reader, batch)
	}
	return nil
}

// publishBatch publishes the records of a batch in order, each as soon as it is admitted. It stops at the first that is
// not, and returns how many it has handled.
func (s *session) publishBatch(ctx context.Context, batch outboundBatch) (sent int, err error) {
	s.r.commands.followReceivers(batch.items)
	s.inOrder = map[string]int64{}
	batchBytes := max(batch.budget, int64(len(batch.items))*batch.recordBytes())

	for sent < len(batch.items) {
		p := publication{items: batch.items[sent : sent+batch.span(sent)], index: sent, batchBytes: batchBytes}
		p.message = batch.messages[sent]
		p.size = p.message.size()

		if admitted, err := s.admit(ctx, &p); !admitted {
			return sent, err
		}
		s.publish(&p)
		sent += len(p.items)
	}
	return sent, nil
}

// publication is what is published at once: one record, or the records of a frame.
type publication struct {
	items   []outbox.Item
	message message
	size    int64
	// index is the position of its first record in a batch that was read for batchBytes.
	index      int
	batchBytes int64

	// admit finds out whether the record must be skipped: because it is superseded, or because it has expired.
	order   outbox.RetainedOrder
	expired bool
}

// publish passes an admitted publication to the MQTT client, and its records to ackLoop. Neither channel blocks, because
// admit has waited for the slots, only this goroutine takes them, and inFlight has the same capacity.
func (s *session) publish(p *publication) {
	for i := range p.items {
		s.slots <- struct{}{}
		s.r.countRedelivery(&p.items[i])
	}
	if first := &p.items[0]; !first.FromDeviceQueue {
		s.lastPublished[first.Branch] = p.items[len(p.items)-1].LSN
	}

	if len(p.items) > 1 {
		s.publishFrame(p.items, p.message, p.size)
	} else {
		s.inFlight <- s.publishItem(p)
	}
}

// publishItem publishes a record, unless it is skipped. It returns the entry for ackLoop.
func (s *session) publishItem(p *publication) inFlightRecord {
	it := &p.items[0]
	f := newInFlightRecord(it)
	f.size = p.size
	f.alone = s.inFlightBytes.Add(p.size) == p.size
	f.forDevice = it.SkippedMessage() && s.r.device != nil

	s.r.noteOutcome(&f.shipped, it, p.order.Position, p.expired, p.order.Superseded())
	if isSent(it, p.expired, p.order.Superseded()) {
		f.delivery = s.publishRecord(&it.Record, p.message)
		s.messagesSent(f.shipped.Retained)
		s.r.o.Receiver.warnOfEcho(it, s.r.log)
	}

	f.sentAt = time.Now() // after Publish, which may have waited for the connection's limits
	return f
}

// isSent decides whether a record is published or skipped, for publishLoop and for the trials. Either way, it is then
// acknowledged, and its branch continues.
func isSent(it *outbox.Item, expired, superseded bool) bool {
	return !it.Withheld && !expired && !superseded
}

// noteOutcome notes in shipped what the acknowledgement of a record must store: why it was skipped, or what must be tracked
// after it was sent. position applies to a message; see outbox.RetainedOrder.
func (r *Relay) noteOutcome(shipped *outbox.Shipped, it *outbox.Item, position int64, expired, superseded bool) {
	switch {
	case it.Withheld:
	case expired:
		shipped.Expired = []int64{it.LSN}
	case superseded:
		r.skipOvertaken(shipped, it)
	case it.Kind == record.Message:
		shipped.Retained = []outbox.Retained{{Topic: it.Topic, Position: position}}
	case it.Kind == record.Command:
		shipped.Commands = []outbox.Awaited{{LSN: it.LSN, Receiver: it.ToNode}}
	}
}

// publishRecord publishes the message of a record.
func (s *session) publishRecord(rec *record.Record, m message) mqtt.Delivery {
	d := s.conn.Publish(m.topic, rec.Kind == record.Message && rec.Retain, m.payload)
	s.r.metrics.published.Inc()
	return d
}

// countRedelivery counts a record if an earlier session has already published it.
func (r *Relay) countRedelivery(it *outbox.Item) {
	last, again := r.unacked[it.Branch]
	if !again {
		return
	}

	if it.LSN <= last {
		r.metrics.redelivered.Inc()
	}
	if it.LSN >= last {
		delete(r.unacked, it.Branch)
	}
}
