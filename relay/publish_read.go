package relay

import (
	"context"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// Reading the outbox after every commit would take CPU time from the steps, and make a fold commit as often. So once
// the relay has caught up, it lingers between reads: the more records the last read found, the longer.
const (
	minLinger       = 4 * time.Millisecond
	lingerPerRecord = 2 * time.Millisecond
	maxLinger       = 50 * time.Millisecond
)

// batchReader reads and encodes pending records in the background, one batch at a time. publishLoop owns it.
type batchReader struct {
	s           *session
	cursor      *outbox.Cursor
	result      chan outboundBatch
	reading     bool      // a goroutine is reading the next batch and owns the cursor
	startedAt   time.Time // of the last read
	behindSince time.Time // since when every read has filled its batch; zero if the last did not
	recordBytes int64     // of the last batch
}

func (s *session) newBatchReader() *batchReader {
	s.r.cursor.Restart()
	b := &batchReader{s: s, cursor: &s.r.cursor, result: make(chan outboundBatch, 1), recordBytes: smallEventBytes}
	if s.r.o.Batch > 0 {
		b.cursor.Batch(s.r.o.Batch)
	}
	return b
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
	budget   int64 // byte limit of the read
	limit    int   // record limit of the read
	items    []outbox.Item
	messages []message // one per item
	inFrame  []bool    // whether an earlier item's message carries the item; nil without Options.Batch
	err      error

	plainBytes int64 // the size of the messages before compress; 0 without Options.Batch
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
