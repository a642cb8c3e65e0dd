package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	inboundBuffer = 128     // messages between network and commit; each may be as large as the broker lets through
	inboundBatch  = 256     // messages of one commit
	inboundBytes  = 8 << 20 // of payloads, but for the last one
)

// storeBackoff spaces the retries of a database write that may succeed later.
var storeBackoff = retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// errStore is a commit that did not succeed for KeepFor: of this side, no broker's fault.
var errStore = errors.New("inputs cannot be stored")

// consume commits what comes in batches, and acknowledges each after its commit. An error leaves what is not acknowledged
// to be sent again.
func (v *Receiver) consume(ctx context.Context, conn *mqtt.Subscriber, progress *bool) error {
	turn := time.NewTicker(time.Second)
	defer turn.Stop()
	var next arrivals // came while the commit before failed
	for {
		b := next
		next = arrivals{}
		if len(b.acks) == 0 {
			select {
			case <-turn.C:
				v.c.turned.set()
				continue
			case m := <-conn.C():
				b.add(v, m)
			case <-conn.Lost():
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		select {
		case <-conn.Lost(): // what was taken comes again: without an id, as another input
			return conn.Err()
		default:
		}
		b.fill(v, conn.C())
		b.hear(ctx, v)
		if len(b.in) > 0 {
			if err := v.commit(ctx, conn, b.in, &next); err != nil {
				return err
			}
		}
		for _, ack := range b.acks {
			ack()
		}
		*progress = true
	}
}

// arrivals is a batch and the acknowledgements it owes.
type arrivals struct {
	in    []record.Inbound
	said  []said
	acks  []func()
	bytes int
}

// said is what another node says of itself, or of this one's commands.
type said struct {
	where   record.Topic
	payload []byte
}

func (b *arrivals) add(v *Receiver, m mqtt.Message) {
	if where, err := v.inlets.Topics.Parse(m.Topic); err == nil {
		switch where.Kind {
		case record.SyncTopic:
			v.asked(where, m.Payload)
		case record.ReceiptsTopic, record.NodeStateTopic:
			b.said = append(b.said, said{where, m.Payload})
		default:
			where.Kind = 0
		}
		if where.Kind != 0 {
			b.acks = append(b.acks, m.Ack)
			return
		}
	}
	in := v.inlets.Decode(m.Topic, m.Payload, m.Retained)
	if len(in) == 0 { // of a filter that another configuration left behind
		v.unmatched.Inc()
		if v.throttle.Allow("unmatched") {
			v.log.Warn("a message came on a topic that nobody subscribed to; it is dropped", "topic", cut(m.Topic))
		}
	}
	b.in = append(b.in, in...)
	b.acks = append(b.acks, m.Ack)
	b.bytes += len(m.Payload)
}

// full says that no more belongs into one commit.
func (b *arrivals) full() bool { return len(b.acks) >= inboundBatch || b.bytes >= inboundBytes }

// hear takes in what others said.
func (b *arrivals) hear(ctx context.Context, v *Receiver) {
	for _, s := range b.said {
		v.hear(ctx, s.where, s.payload)
	}
	b.said = nil
}

// fill takes what has come meanwhile and waits for nothing: the commit of one batch is the time in which the next comes.
func (b *arrivals) fill(v *Receiver, c <-chan mqtt.Message) {
	for !b.full() {
		select {
		case m := <-c:
			b.add(v, m)
		default:
			return
		}
	}
}

// commit hands inputs to Receive until it takes them, for KeepFor at most: a lock is given back, a disk may get room. The end
// of ctx leaves it Grace: raw inputs that are committed and not acknowledged come twice. While it pauses, folds and other
// nodes are heard; inputs that come between go into next, until that is full.
func (v *Receiver) commit(ctx context.Context, conn *mqtt.Subscriber, in []record.Inbound, next *arrivals) error {
	working, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		grace := time.NewTimer(v.o.Grace)
		defer grace.Stop()
		select {
		case <-working.Done():
		case <-grace.C:
			cancel()
		}
	})()
	began, from := time.Now(), senders(in)
	for failures := 0; ; failures++ {
		v.c.turned.set()
		outcomes, err := v.receive(working, in)
		if err == nil {
			v.c.stored(nil)
			for _, o := range outcomes {
				v.messages.WithLabelValues(string(o)).Inc()
			}
			if err := v.say(working, conn, from, outcomes); err != nil && v.throttle.Allow("say") {
				v.log.Warn("senders are not told what became of their commands; they will send them again", "err", err)
			}
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v.c.stored(err)
		if time.Since(began) > v.o.KeepFor {
			return fmt.Errorf("%w: %w", errStore, err)
		}
		if v.throttle.Allow("store") {
			v.log.Warn("inputs cannot be stored; they are kept and tried again", "inputs", len(in), "err", err)
		}
		again := time.After(storeBackoff.Limit(failures))
		for over := false; !over; {
			more := conn.C()
			if next.full() {
				more = nil
			}
			select {
			case <-again:
				over = true
			case m := <-more:
				next.add(v, m)
				next.hear(ctx, v)
			case <-conn.Lost():
				return conn.Err()
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}
