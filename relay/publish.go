package relay

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/outbox"
)

const (
	drainLimit      = 512 // maximum number of records per read of the outbox
	smallEventBytes = 512 // typical size on the wire of an event with little data
	envelopeBytes   = 768 // buffer capacity for a CloudEvent, in addition to its data
)

// inFlightRecord is a record that was published and awaits its PUBACK.
type inFlightRecord struct {
	shipped  outbox.Shipped
	kind     record.Kind
	key      record.BranchKey
	size     int64
	sentAt   time.Time
	alone    bool // no other record was in flight at sentAt
	delivery mqtt.Delivery

	endsRun   bool  // it reports that its run is done or has failed
	forDevice bool  // it is skipped here, because the Device publishes it
	frameEnd  int64 // for the first record of a frame, the LSN of the last; otherwise 0
	inFrame   bool  // it is a later record of a frame
	unproven  bool  // it starts a frame whose PUBACK did not count at once; see unprovenFrame
}

func newInFlightRecord(it *outbox.Item) inFlightRecord {
	return inFlightRecord{
		shipped: outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded},
		kind:    it.Kind,
		key:     it.Key,
		endsRun: it.Type == record.TypeRunDone || it.Type == record.TypeRunFailed,
	}
}

// String describes the record for the log, in case the broker rejects it.
func (f *inFlightRecord) String() string {
	if f == nil {
		return ""
	}
	if f.frameEnd != 0 {
		return fmt.Sprintf("%s/%s batch of records %d to %d, %d bytes", f.key.Tenant, f.key.Run, f.shipped.LSN, f.frameEnd, f.size)
	}
	return fmt.Sprintf("%s/%s record %d, %d bytes", f.key.Tenant, f.key.Run, f.shipped.LSN, f.size)
}

// skippedDelivery stands in for an expired, withheld or superseded record, which is not published and needs no PUBACK.
type skippedDelivery struct{}

func (skippedDelivery) Done() <-chan struct{} { return alreadyDone }

func (skippedDelivery) Error() error { return nil }

// publishLoop publishes pending records. On a fast link, it reads one batch ahead while there is a backlog. On a slow
// link, it reads small batches as late as possible, so that they include fresh records. After a rewind, or when the
// link slows down, records that were read but not published are returned to the cursor and read again.
func (s *session) publishLoop(ctx context.Context, reader *batchReader) error {
	poller := s.r.box.Poller(s.r.o.Poll)
	poller.OnIdle = s.r.health.publisher.Beat

	trialTurn := false // trials (see publish_probation.go) alternate with ordinary batches, which go first
	for {
		reader.start(ctx)
		s.r.health.publisher.Beat()
		batch := reader.wait()
		if batch.err != nil {
			return batch.err
		}
		idle := len(batch.items) == 0

		var trialDelay time.Duration
		if trialTurn || idle {
			tried, delay, err := s.runDueTrial(ctx, idle)
			if err != nil || ctx.Err() != nil {
				reader.cursor.Return(batch.items)
				return err
			}
			if tried { // read the batch again, because the trial may have consumed the notice of a rewind
				reader.cursor.Return(batch.items)
				trialTurn = false
				continue
			}
			trialDelay = delay
		}
		trialTurn = true

		if idle {
			delay := max(min(trialDelay, s.r.box.UntilRetry(reader.cursor)), s.r.o.Poll)
			delay = min(delay, s.r.box.UntilBatch(reader.cursor))
			linger := lingerAfter(reader.cursor.NewRecords()) // they all wait for their batches
			if !poller.Wait(ctx, s.r.wake, delay) || !reader.linger(ctx, linger) {
				return nil
			}
			continue
		}

		linger := batch.linger()
		if linger == 0 && batch.limit == drainLimit {
			reader.start(ctx)
		}
		sent, err := s.publishBatch(ctx, batch)
		if err != nil {
			return err
		}

		if sent < len(batch.items) || ctx.Err() != nil {
			if err := reader.unread(batch.items[sent:]); err != nil || ctx.Err() != nil {
				return err
			}
			continue
		}
		if reader.reading {
			continue
		}

		nextSize := batch.lastSize() // assume that the next message is like the last
		if !reader.linger(ctx, linger) || !s.acquireWindow(ctx, 1, nextSize) {
			return nil
		}
		s.releaseSlots(1)
	}
}

// publishBatch publishes each record as the window allows and returns how many it handled. It stops early when ctx ends,
// the link is too slow for the batch, the clock was set, or a rewind has been committed. At most one record or frame,
// the one being published at that moment, is sent despite a rewind.
func (s *session) publishBatch(ctx context.Context, batch outboundBatch) (sent int, err error) {
	readBytes := max(batch.budget, int64(len(batch.items))*batch.recordBytes())

	s.r.commands.followReceivers(batch.items)

	inOrder := map[string]int64{}
	for i := 0; i < len(batch.items); i += batch.span(i) {
		n := batch.span(i)
		it := &batch.items[i]
		messages := s.r.recordMessages(ctx, &it.Record, batch.messages[i:i+1])
		size := wireSize(messages)

		if i%16 == 15 || n > 1 {
			s.r.box.GiveWay() // otherwise paho and this loop keep the processor between them, and steps are delayed
		}
		s.awaitReceiver(ctx, it)
		s.r.health.publisher.Beat()

		order, err := s.orderInBatch(ctx, it, inOrder)
		if err != nil && ctx.Err() == nil {
			return i, err
		}
		if err != nil || !s.acquireWindow(ctx, n, size) {
			return i, nil
		}

		// An acknowledgement advances the shipped mark past all lower LSNs, so a record missing from the sequence would
		// be lost.
		if last, ok := s.lastPublished[it.Branch]; ok && it.LSN != last+1 {
			s.releaseSlots(n)
			return i, fmt.Errorf("record %d of branch %s is out of sequence: the previous record was %d",
				it.LSN, it.Key.Branch, last)
		}

		rewound, err := s.watch.Rewound(ctx)
		if err != nil && ctx.Err() == nil {
			return i, err
		}
		expired, known := s.r.box.CheckExpiry(it)
		if rewound || !known || ctx.Err() != nil || i > 0 && s.window.tooSlowFor(readBytes) {
			s.releaseSlots(n)
			return i, nil
		}

		for j := range n {
			s.r.countRedelivery(&batch.items[i+j])
		}
		if !it.FromDeviceQueue {
			s.lastPublished[it.Branch] = batch.items[i+n-1].LSN
		}
		if n > 1 {
			s.publishFrame(batch.items[i:i+n], messages[0], size)
		} else {
			s.inFlight <- s.publishItem(it, order, expired, messages, size) // never blocks: its capacity equals that of slots
		}
	}
	return len(batch.items), nil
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

// publishItem publishes a record, unless it is withheld, expired or superseded. It returns the entry for ackLoop.
func (s *session) publishItem(
	it *outbox.Item, order outbox.RetainedOrder, expired bool, messages []message, size int64,
) inFlightRecord {
	f := newInFlightRecord(it)
	f.size, f.alone = size, s.inFlightBytes.Add(size) == size

	switch {
	case it.Withheld:
		f.forDevice = it.Kind == record.Message && !it.FromDeviceQueue && s.r.device != nil
		f.delivery = skippedDelivery{}
	case expired:
		f.delivery = skippedDelivery{}
		f.shipped.Expired = []int64{it.LSN}
	case order.Superseded():
		f.delivery = skippedDelivery{}
		s.r.skipOvertaken(&f.shipped, it)
	default:
		f.delivery = s.publishRecord(&it.Record, messages)
		if it.Kind == record.Message {
			f.shipped.Retained = s.messageSent(it, order)
		}
		if it.Kind == record.Command {
			f.shipped.Commands = []outbox.Awaited{{LSN: it.LSN, Receiver: it.ToNode}}
		}
		s.r.metrics.published.Inc()
		s.r.o.Receiver.warnOfEcho(it, s.r.log)
	}

	f.sentAt = time.Now() // after Publish, which may have waited for the connection's limits
	return f
}

// pruneCursor drops the positions of the cursor and of lastPublished that the shipped marks have reached.
func (s *session) pruneCursor(cursor *outbox.Cursor) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for branch, lsn := range s.committed {
		cursor.Settle(branch, lsn)
		if s.lastPublished[branch] <= lsn { // otherwise a session would remember every run
			delete(s.lastPublished, branch)
		}
	}
	clear(s.committed)
}

// recordMessages returns the messages that deliver a record from the outbox. encoded holds the one message from encode.
func (r *Relay) recordMessages(ctx context.Context, rec *record.Record, encoded []message) []message {
	if rec.Kind != record.Command {
		return encoded
	}
	return r.commands.messages(ctx, rec, 0, encoded[0].payload)
}

// publishRecord publishes the messages of a record. If there are two, it returns the delivery of the second. That is
// enough, because a command is retried until it has a receipt.
func (s *session) publishRecord(rec *record.Record, messages []message) (d mqtt.Delivery) {
	for _, m := range messages {
		d = s.conn.Publish(m.topic, rec.Kind == record.Message && rec.Retain, m.payload)
	}
	return d
}
