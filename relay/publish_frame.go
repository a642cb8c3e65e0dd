package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/outbox"
)

// With Options.Batch, the outbox returns a branch's events in whole batches, and this file compresses each into one
// message. Identifiers call that message a frame, because a batch is also one result of Drain.
//
// Each record of a frame keeps its own slot in the window and its own entry for ackLoop, and they share the frame's
// PUBACK. The window's bytes, and the limits of the connection, count the frame.

const (
	// maxFrameBytes is a second of a 64 kbit/s link. Other runs wait behind a frame, so a larger one is split.
	maxFrameBytes = minWindowBytes / 2
	// minSplitEvents keeps that limit from splitting a frame into single events, which are not compressed.
	minSplitEvents = 4
	// flushGraces is how many times Options.Grace the flush at shutdown may take, if it keeps making progress.
	flushGraces = 3
)

// compress replaces each series of events of one branch by frames of at most maxRecords records.
func (d *outboundBatch) compress(rules frameRules, maxRecords int) error {
	d.inFrame = make([]bool, len(d.items))
	for i := 0; i < len(d.items); i++ {
		var events []int
		size := 0
		for j := i; j < len(d.items) && j-i < maxRecords && d.items[j].Branch == d.items[i].Branch; j++ {
			it := &d.items[j]
			if j > i && it.SkippedMessage() {
				continue
			}

			size += len(d.messages[j].payload)
			if !it.Batchable() || rules.single(it) || !record.BatchFits(len(events)+1, size) {
				break
			}
			events = append(events, j)
		}

		if len(events) > 1 {
			if err := d.frame(events, rules.maxBytes); err != nil {
				return err
			}
			i = events[len(events)-1]
		}
	}
	return nil
}

// frame compresses the items with the given indexes. It halves them until their frames are small enough. maxBytes is the
// broker's limit, or 0.
func (d *outboundBatch) frame(events []int, maxBytes int64) error {
	if len(events) < 2 {
		return nil
	}

	payloads := make([][]byte, len(events))
	for i, at := range events {
		payloads[i] = d.messages[at].payload
	}
	frame, err := record.AppendBatch(nil, payloads)
	if err != nil {
		return err
	}

	first, last := events[0], events[len(events)-1]
	size := int64(len(d.messages[first].topic) + len(frame))
	exceedsLimit := maxBytes > 0 && size > maxBytes
	worthSplitting := size > maxFrameBytes && len(events) >= minSplitEvents
	if exceedsLimit || worthSplitting {
		if err := d.frame(events[:len(events)/2], maxBytes); err != nil {
			return err
		}
		return d.frame(events[len(events)/2:], maxBytes)
	}

	d.messages[first].payload = slices.Clone(frame) // the encoder allocates for the uncompressed size
	for i := first + 1; i <= last; i++ {
		d.messages[i], d.inFrame[i] = message{}, true
	}
	return nil
}

// span returns the number of items that are published with item i.
func (d *outboundBatch) span(i int) int {
	n := 1
	for i+n < len(d.inFrame) && d.inFrame[i+n] {
		n++
	}
	return n
}

// lastSize returns the size of the last item's message, or of the frame that carries it.
func (d *outboundBatch) lastSize() int64 {
	i := len(d.messages) - 1
	for d.inFrame != nil && d.inFrame[i] {
		i--
	}
	return wireSize(d.messages[i:])
}

// publishFrame publishes the frame of items, and passes their entries to ackLoop. The first has the frame's size.
func (s *session) publishFrame(items []outbox.Item, frame message, size int64) {
	alone := s.inFlightBytes.Add(size) == size
	delivery := s.conn.Publish(frame.topic, false, frame.payload)
	sentAt := time.Now()
	s.r.metrics.batches.Inc()

	for i := range items {
		it := &items[i]
		f := newInFlightRecord(it)
		f.sentAt = sentAt
		f.delivery = delivery
		f.inFrame = i > 0
		if it.Withheld {
			f.forDevice = s.r.device != nil
			f.delivery = skippedDelivery{}
		} else {
			s.r.metrics.published.Inc()
		}
		if i == 0 {
			f.size = size
			f.alone = alone
			f.frameEnd = items[len(items)-1].LSN
		}
		s.inFlight <- f
	}
}

// publishAndFlush runs publishLoop until ctx ends. If stopping has ended too, it then flushes the open batches, for
// at most as long as acking lasts. startGrace starts the grace period of the records in flight.
func (s *session) publishAndFlush(ctx, stopping, acking context.Context, startGrace func()) error {
	reader := s.newBatchReader()
	defer reader.wait()

	err := s.publishLoop(ctx, reader)
	interrupted := err == nil || errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))
	stoppedCleanly := stopping.Err() != nil && interrupted
	if s.r.o.Batch == 0 || !stoppedCleanly {
		return err
	}

	if err := s.flushBatches(acking, reader, startGrace); err != nil && !errors.Is(err, context.Canceled) {
		s.r.log.Warn("batches could not be flushed; their events are shipped after the next start", "err", err)
	}
	return nil
}

// flushBatches publishes the events that wait for their batches, after publishLoop has stopped for a shutdown. It calls
// startGrace after its first read, and leaves the last half of a grace period to the PUBACKs.
func (s *session) flushBatches(ctx context.Context, reader *batchReader, startGrace func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(stopReadTimeout, cancel)
	defer limit.Stop()

	_ = reader.unread(nil) // the shutdown may have cancelled that read; any other error comes back below
	reader.cursor.Flush()

	for first := true; ; first = false {
		batch := reader.next(ctx)
		if first {
			startGrace()
			limit.Reset(flushGraces*s.r.o.Grace - s.r.o.Grace/2)
		}
		if batch.err != nil || len(batch.items) == 0 {
			return batch.err
		}

		sent, err := s.publishBatch(ctx, batch)
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		reader.cursor.Return(batch.items[sent:])
	}
}

// warnOfPending reports the records that a relay with batches leaves behind when it stops.
func (r *Relay) warnOfPending(stopped context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(stopped), r.o.Grace)
	defer cancel()

	switch left, err := r.box.Summary(ctx); {
	case err != nil:
		r.log.Warn("pending records could not be counted; any are shipped after the next start", "err", err)
	case left.Pending > 0:
		r.log.Warn("stopping with pending records; they are shipped after the next start", "pending", left.Pending)
	}
}
