package relay

import (
	"context"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

const (
	drainLimit      = 512 // maximum number of records per read of the outbox
	smallEventBytes = 512 // typical size on the wire of an event with little data
	envelopeBytes   = 768 // buffer capacity for a CloudEvent, in addition to its data
)

// Reading the outbox after every commit would take CPU time from the steps, and make a fold commit as often. So once
// the relay has caught up, it lingers between reads: the more records the last read found, the longer.
const (
	minLinger       = 4 * time.Millisecond
	lingerPerRecord = 2 * time.Millisecond
	maxLinger       = 50 * time.Millisecond
)

// drain returns the next records to publish, and waits if there are none. The batch is empty only after an error or the end
// of ctx. Between two batches, it retries a record that is on probation.
func (s *session) drain(ctx context.Context, reader *batchReader) (outboundBatch, error) {
	for {
		batch := reader.next(ctx)
		if batch.err != nil {
			return outboundBatch{}, batch.err
		}

		idle := len(batch.items) == 0
		tried, untilTrial, err := s.runDueTrial(ctx, idle)
		switch {
		case err != nil || ctx.Err() != nil:
			reader.cursor.Return(batch.items)
			return outboundBatch{}, err
		case tried: // read the batch again, because the trial may have consumed the notice of a rewind
			reader.cursor.Return(batch.items)
		case !idle:
			reader.readAhead(ctx, batch)
			return batch, nil
		case !reader.awaitRecords(ctx, untilTrial):
			return outboundBatch{}, nil
		}
	}
}

// pace delays the read that follows a published batch, unless it has begun. On a slow link, small batches are thus read as
// late as possible, so that they include fresh records.
func (s *session) pace(ctx context.Context, reader *batchReader, published outboundBatch) {
	if !reader.reading && reader.linger(ctx, published.linger()) {
		s.awaitWindow(ctx, 1, published.lastSize()) // assume that the next message is like the last
	}
}

// batchReader reads and encodes pending records in the background, one batch at a time. publishLoop owns it.
type batchReader struct {
	s      *session
	cursor *outbox.Cursor
	result chan outboundBatch

	// poll waits for a commit of any process, for wake, or for the delay. It returns false if ctx ends first.
	poll func(ctx context.Context, wake <-chan struct{}, delay time.Duration) bool
	// reading is true while a goroutine reads the next batch. That goroutine owns the cursor.
	reading bool
	// startedAt is when the last read began.
	startedAt time.Time
	// behindSince is the time since which every read has filled its batch. It is zero if the last read did not.
	behindSince time.Time
	// recordBytes is the typical size of a record in the last batch.
	recordBytes int64
}

func (s *session) newBatchReader() *batchReader {
	s.r.cursor.Restart()
	b := &batchReader{s: s, cursor: &s.r.cursor, result: make(chan outboundBatch, 1), recordBytes: smallEventBytes}
	if s.r.o.Batch > 0 {
		b.cursor.Batch(s.r.o.Batch)
	}

	poller := s.r.box.Poller(s.r.o.Poll)
	poller.OnIdle = s.r.health.publisher.Beat
	b.poll = poller.Wait
	return b
}

// next returns the next batch, which is empty if no record is ready.
func (b *batchReader) next(ctx context.Context) outboundBatch {
	b.start(ctx)
	b.s.r.health.publisher.Beat()
	return b.wait()
}

// readAhead begins to read the batch after current, if there is a backlog and the link is fast.
func (b *batchReader) readAhead(ctx context.Context, current outboundBatch) {
	if current.full() && current.limit == drainLimit {
		b.start(ctx)
	}
}

// awaitRecords waits for a commit, or until a trial, a retry or a compressed batch is due. It returns false if ctx ends first.
func (b *batchReader) awaitRecords(ctx context.Context, untilTrial time.Duration) bool {
	r := b.s.r
	delay := max(min(untilTrial, r.box.UntilRetry(b.cursor)), r.o.Poll)
	delay = min(delay, r.box.UntilBatch(b.cursor))
	linger := lingerAfter(b.cursor.NewRecords()) // they all wait for their batches
	return b.poll(ctx, r.wake, delay) && b.linger(ctx, linger)
}

// start begins to read the next batch, unless a read is in progress.
func (b *batchReader) start(ctx context.Context) {
	if b.reading {
		return
	}

	b.s.pruneCursor(b.cursor)
	b.reading = true
	b.startedAt = time.Now()

	batch := outboundBatch{budget: b.s.window.readBytes(b.s.inFlightBytes.Load())}
	batch.limit = int(min(batch.budget/b.recordBytes, drainLimit))
	behind := !b.behindSince.IsZero() && b.startedAt.Sub(b.behindSince) > queueTime/2
	b.cursor.Pace(batch.budget, behind && batch.limit < drainLimit)

	go func() {
		batch.err = recovering(func() (err error) {
			batch.items, err = b.s.r.box.Drain(ctx, "", b.cursor, batch.limit)
			batch.encode(b.s.r.topics) // encode here, because the publishing goroutine is the bottleneck
			if err == nil && b.s.r.o.Batch > 0 {
				batch.plainBytes = wireSize(batch.messages)
				err = batch.compress(b.s.r.fallback.rules(), b.s.r.o.Window)
			}
			return err
		})()
		b.result <- batch
	}()
}

// wait returns the result of the read in progress, or an empty batch if there is none.
func (b *batchReader) wait() outboundBatch {
	if !b.reading {
		return outboundBatch{}
	}

	b.reading = false
	batch := <-b.result
	b.recordBytes = batch.recordBytes()
	if !batch.full() {
		b.behindSince = time.Time{}
	} else if b.behindSince.IsZero() {
		b.behindSince = b.startedAt
	}
	return batch
}

// unread returns unpublished records to the cursor, along with the batch that was read ahead.
func (b *batchReader) unread(items []outbox.Item) error {
	following := b.wait()
	b.cursor.Return(append(items, following.items...))
	return following.err
}

// linger waits until d has passed since the last read started. It returns false if ctx ends first.
func (b *batchReader) linger(ctx context.Context, d time.Duration) bool {
	return retry.Sleep(ctx, d-time.Since(b.startedAt))
}

// outboundBatch is one result of Drain, encoded for publishing.
type outboundBatch struct {
	// The read was limited to budget bytes and limit records.
	budget int64
	limit  int
	items  []outbox.Item
	// messages has one entry for each item.
	messages []message
	// inFrame says for each item whether an earlier item's message carries it. It is nil without Options.Batch.
	inFrame []bool
	err     error

	// plainBytes is the size of the messages before compress. It is 0 without Options.Batch.
	plainBytes int64
}

// recordBytes returns the size of a record for converting a byte budget to a number of records. The budget of Drain
// counts only stored bytes, so that number must bound the envelopes. Messages have none, and can be much smaller.
func (d *outboundBatch) recordBytes() int64 {
	if len(d.messages) == 0 {
		return smallEventBytes
	}
	return min(wireSize(d.messages)/int64(len(d.messages))+1, smallEventBytes)
}

// full reports whether the batch is so large that more records are probably pending.
func (d *outboundBatch) full() bool {
	return len(d.items) >= d.limit || max(wireSize(d.messages), d.plainBytes) >= d.budget/2
}

// linger returns the time from this read to the next.
func (d *outboundBatch) linger() time.Duration {
	if d.full() {
		return 0
	}
	return lingerAfter(len(d.items))
}

func lingerAfter(records int) time.Duration {
	return min(max(time.Duration(records)*lingerPerRecord, minLinger), maxLinger)
}

func (d *outboundBatch) encode(topics record.Topics) {
	d.messages = make([]message, len(d.items))
	var buffer []byte // one allocation for many payloads, without the unused capacity that each would have

	for i := range d.items {
		it, w := &d.items[i], &d.messages[i]
		if it.Withheld && it.Kind == record.Message {
			continue // it takes no room in the window
		}

		w.topic = topics.Of(&it.Record)
		if it.Kind == record.Message {
			w.payload = it.Data
			continue
		}

		if size := len(it.Data) + envelopeBytes; cap(buffer) < size {
			buffer = make([]byte, 0, max(size, min(size*(len(d.items)-i), 32<<10)))
		}
		buffer = it.AppendCloudEvent(buffer)
		w.payload, buffer = slices.Clip(buffer), buffer[len(buffer):]
	}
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
