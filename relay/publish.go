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
	drainLimit = 512      // records per read of the outbox
	firstBytes = 64 << 10 // the byte window of a new session; it grows with each PUBACK
	mostBytes  = 8 << 20
	gatherFor  = 4 * time.Millisecond // minimum time between reads of an outbox that was just empty
)

// flight is a record under way.
type flight struct {
	shipped  outbox.Shipped
	kind     record.Kind
	key      record.BranchKey
	size     int64
	at       time.Time
	delivery mqtt.Delivery
}

// String describes the record for the log: perhaps the broker does not take it.
func (f *flight) String() string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%s/%s record %d, %d bytes", f.key.Tenant, f.key.Run, f.shipped.LSN, f.size)
}

// unsent is the delivery of a record that expired or was withheld in its row: nobody waits for its PUBACK.
type unsent struct{}

func (unsent) Done() <-chan struct{} { return alreadyDone }

func (unsent) Error() error { return nil }

var alreadyDone = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// publish hands pending records to the client, reading one batch ahead. When a rewind has passed, what was read and not
// handed over is given back and read again.
func (s *session) publish(ctx context.Context) error {
	var cursor outbox.Cursor
	ahead := make(chan drained, 1)
	reading := false // one batch ahead; the cursor belongs to that goroutine then
	fetch := func() {
		s.forget(&cursor)
		reading = true
		go func() {
			var d drained
			d.err = guard(func() (err error) {
				d.items, err = s.r.box.Drain(ctx, "", &cursor, drainLimit)
				d.encode(s.r.topics) // here, beside the publisher, whose time is what limits the throughput
				return err
			})()
			ahead <- d
		}()
	}
	wait := func() drained { reading = false; return <-ahead }
	defer func() {
		if reading {
			wait()
		}
	}()
	poll := time.NewTicker(s.r.o.Poll)
	defer poll.Stop()
	// A trickle is read in batches: a look at the outbox for every single commit would take the steps' processor time.
	gather := time.NewTicker(gatherFor)
	defer gather.Stop()
	fetch()
	for tried := true; ; {
		s.r.c.published.set()
		batch := wait()
		if batch.err != nil {
			return batch.err
		}
		idle := len(batch.items) == 0
		if tried = !tried || idle; tried { // records on probation, in turn with the others, which begin
			var err error
			if tried, err = s.try(ctx, idle); err != nil || ctx.Err() != nil {
				return err
			}
		}
		if tried { // the batch is read again: a rewind may have been seen there
			cursor.Return(batch.items)
			fetch()
			continue
		}
		if idle {
			select {
			case <-ctx.Done():
				return nil
			case <-s.r.bell:
				select {
				case <-ctx.Done():
					return nil
				case <-gather.C:
				}
			case <-poll.C:
			}
			fetch()
			continue
		}
		fetch()
		sent, err := s.send(ctx, batch)
		if err != nil || ctx.Err() != nil {
			return err
		}
		if sent < len(batch.items) {
			following := wait()
			if following.err != nil {
				return following.err
			}
			cursor.Return(append(batch.items[sent:], following.items...))
			fetch()
		}
	}
}

// drained is one answer of Drain, ready to be sent.
type drained struct {
	items []outbox.Item
	wire  []wire // of each item
	err   error
}

type wire struct {
	topic   string
	payload []byte
}

func (d *drained) encode(topics record.Topics) {
	d.wire = make([]wire, len(d.items))
	for i := range d.items {
		it, w := &d.items[i], &d.wire[i]
		w.topic = topics.Of(&it.Record)
		if it.Kind == record.Message {
			w.payload = it.Data
		} else {
			w.payload = it.AppendCloudEvent(make([]byte, 0, len(it.Data)+768))
		}
	}
}

// send hands a batch to the client, each record when the window has room, and says how many. It stops early at the end of
// ctx, and before the first record that it would hand over after a rewind was committed: at most the one being handed over
// passes.
func (s *session) send(ctx context.Context, batch drained) (sent int, err error) {
	for i := range batch.items {
		it, topic, payload := &batch.items[i], batch.wire[i].topic, batch.wire[i].payload
		size := int64(len(payload) + len(topic))
		if i%16 == 15 {
			s.r.box.GiveWay() // paho and this loop hand the processor to each other, and steps would wait for it
		}
		s.r.c.published.set()
		if !s.waitForRoom(ctx, size) {
			return i, nil
		}
		// Acknowledging moves a mark over everything below it, so nothing may ever be left out.
		if last, ok := s.handed[it.Branch]; ok && it.LSN != last+1 {
			<-s.slots
			return i, fmt.Errorf("record %d of branch %s does not follow record %d", it.LSN, it.Key.Branch, last)
		}
		rewound, err := s.watch.Rewound(ctx)
		if err != nil && ctx.Err() == nil {
			return i, err
		}
		if rewound || ctx.Err() != nil {
			<-s.slots
			return i, nil
		}
		if last, again := s.r.sent[it.Branch]; again {
			if it.LSN <= last {
				s.r.m.redelivered.Inc()
			}
			if it.LSN >= last {
				delete(s.r.sent, it.Branch)
			}
		}
		s.bytes.Add(size)
		s.handed[it.Branch] = it.LSN
		f := flight{shipped: outbox.Shipped{Branch: it.Branch, LSN: it.LSN, Bytes: it.Bytes, Recorded: it.Recorded}, kind: it.Kind, key: it.Key, size: size, at: time.Now()}
		switch {
		case it.Withheld:
			f.delivery = unsent{}
		case s.r.box.Expired(&it.Record):
			f.shipped.Expired, f.delivery = []int64{it.LSN}, unsent{}
		default:
			f.delivery = s.conn.Publish(topic, it.Kind == record.Message && it.Retain, payload)
			if it.Kind == record.Command {
				f.shipped.Commands = []outbox.Awaited{{LSN: it.LSN, Receiver: it.ToNode}}
			}
			s.r.m.published.Inc()
		}
		s.flights <- f // has as many places as there are slots
	}
	return len(batch.items), nil
}

// waitForRoom takes a place in the window, and waits until size bytes more fit into it. It is false at the end of ctx.
func (s *session) waitForRoom(ctx context.Context, size int64) bool {
	full := func() bool { n := s.bytes.Load(); return n > 0 && n+size > s.window.Load() }
	taken := false
	select {
	case s.slots <- struct{}{}:
		taken = true
	default:
	}
	if taken && !full() {
		return true
	}
	s.r.c.waits.Store(true)
	defer func() { s.r.c.published.set(); s.r.c.waits.Store(false) }()
	if !taken {
		select {
		case s.slots <- struct{}{}:
		case <-ctx.Done():
			return false
		}
	}
	return s.waitWhile(ctx, full)
}

// waitWhile waits for the settler to change it. It is false at the end of ctx.
func (s *session) waitWhile(ctx context.Context, so func() bool) bool {
	for so() {
		select {
		case <-s.room:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// forget drops the cursor's positions that the shipped marks have reached.
func (s *session) forget(cursor *outbox.Cursor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for branch, lsn := range s.settled {
		cursor.Settle(branch, lsn)
	}
	clear(s.settled)
}
