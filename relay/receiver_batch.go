package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
)

// idleBeatInterval is how often a waiting receiver updates its heartbeat. It is well below stallTimeout.
const idleBeatInterval = 5 * time.Second

const (
	// inboundBuffer is how many messages are buffered before the commit. The subscriber also limits their total size.
	inboundBuffer = 128
	// A commit is full at this number of messages or inputs, or of decoded payload bytes. Its last message may exceed both.
	maxBatchMessages = 256
	maxBatchBytes    = 8 << 20
)

// storeBackoff spaces the retries of a database write that may succeed later.
var storeBackoff = retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// errStore means that a commit kept failing for KeepFor. It is a local fault, not the broker's.
var errStore = errors.New("inputs cannot be stored")

// consume commits messages in batches and acknowledges each batch after its commit. After an error the broker
// redelivers the unacknowledged messages.
func (v *Receiver) consume(ctx context.Context, conn *mqtt.Subscriber, progress *bool) error {
	tick := time.NewTimer(0)
	defer tick.Stop()

	var next inboundBatch // messages that arrived while the previous commit was being retried
	for {
		b := next
		next = inboundBatch{}
		if len(b.acks) == 0 {
			select {
			case <-tick.C:
				v.health.loop.Beat()
				v.reception.turn(conn.BytesRead())
				v.saveReception(ctx, conn, false)
				if v.needsPing() {
					conn.Ping()
				}
				interval, _ := v.reception.interval()
				tick.Reset(retry.UntilTick(interval))
				continue
			case m := <-conn.C():
				b.add(v, m)
			case <-conn.Lost():
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}

		if retry.Closed(conn.Lost()) { // the batch will be redelivered; committing it would duplicate inputs without an ID
			return conn.Err()
		}

		b.fill(v, conn.C())
		b.applyControl(ctx, v, conn)
		if _, err := v.o.Birth.revoked(); err != nil { // the batch belongs to another database
			return err
		}

		if len(b.inputs) > 0 {
			if err := v.commit(ctx, conn, &b, &next); err != nil {
				return err
			}
		}

		v.reception.turn(conn.BytesRead())
		for _, ack := range b.acks {
			ack()
		}
		*progress = true
	}
}

// inboundBatch holds the messages of one commit and their pending acknowledgements.
type inboundBatch struct {
	inputs  []ingress.Inbound
	control []controlMessage
	acks    []func()
	bytes   int

	// arrivals has one entry for each input.
	arrivals []arrival
}

// arrival has the fields of an mqtt.Message that tell whether it may have waited.
type arrival struct{ retained, unqueued bool }

// add adds a message to the batch. Every message is acknowledged, even if it results in no input.
func (b *inboundBatch) add(v *Receiver, m mqtt.Message) {
	if b.addControl(v, m) {
		b.acks = append(b.acks, m.Ack)
		return
	}

	var in []ingress.Inbound
	if m.Retained {
		in = v.decodeRetained(m)
	} else if in = v.ingress.DecodePrefix(m.Topic, m.Payload, m.Size, false); len(in) == 0 {
		v.dropUnmatched(m)
	}

	for i := range in {
		in[i].Arrived = m.Arrived
		b.arrivals = append(b.arrivals, arrival{m.Retained, m.Unqueued})
	}
	b.inputs = append(b.inputs, in...)
	b.acks = append(b.acks, m.Ack)
	b.bytes += len(m.Payload)
	if record.IsBatch(m.Payload) { // its inputs share the decoder's buffer
		b.bytes += record.MaxBatchBytes
	}
}

// describeWait tells the inbox how the inputs have waited until now.
func (b *inboundBatch) describeWait(v *Receiver) {
	gap, pauses := v.reception.current()
	catchingUp := !v.caughtUp.Load()

	for i, a := range b.arrivals {
		b.inputs[i].CatchingUp = catchingUp
		mayHaveWaited := !a.unqueued || pauses > 0
		if mayHaveWaited && !a.retained {
			b.inputs[i].Gap = gap
		}
	}
}

// full reports whether the batch has reached a limit.
func (b *inboundBatch) full() bool {
	return max(len(b.acks), len(b.inputs)) >= maxBatchMessages || b.bytes >= maxBatchBytes
}

// fill adds the buffered messages without waiting: the next batch accumulates during this one's commit.
func (b *inboundBatch) fill(v *Receiver, c <-chan mqtt.Message) {
	for !b.full() {
		select {
		case m := <-c:
			b.add(v, m)
		default:
			return
		}
	}
}

// commit retries Receive for up to KeepFor, because a locked database or a full disk may be temporary. Between retries,
// sync requests and control messages are still handled, and new inputs are added to next until it is full.
//
// When ctx ends, the call in flight gets Grace to finish. An input that is committed but not acknowledged is
// redelivered, and an input without an ID would then be stored twice.
func (v *Receiver) commit(ctx context.Context, conn *mqtt.Subscriber, b, next *inboundBatch) error {
	commitCtx, cancel := withGrace(ctx, v.o.Grace)
	defer cancel()

	start := time.Now()
	from := commandSources(b.inputs)
	for failures := 0; ; failures++ {
		v.health.loop.Beat()
		b.describeWait(v)
		outcomes, err := v.receive(commitCtx, b.inputs)
		if err == nil {
			v.health.committed(nil)
			v.count(b.inputs, outcomes)

			err := v.exchange.sendReceipts(commitCtx, conn, from, outcomes)
			if err != nil && v.throttle.Allow("send receipts") {
				v.log.Warn("receipts could not be sent; the senders will resend their commands", "err", err)
			}
			return nil
		}

		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v.health.committed(err)
		if time.Since(start) > v.o.KeepFor {
			return fmt.Errorf("%w: %w", errStore, err)
		}

		if v.throttle.Allow("store") {
			v.log.Warn("inputs cannot be stored; will retry", "inputs", len(b.inputs), "err", err)
		}
		if err := v.awaitRetry(ctx, conn, next, storeBackoff.Limit(failures)); err != nil {
			return err
		}
	}
}

// count counts the outcomes of a commit. The monitor stores the counts of the messages that needed none.
func (v *Receiver) count(inputs []ingress.Inbound, outcomes []record.Outcome) {
	for i, o := range outcomes {
		v.messages.WithLabelValues(string(o)).Inc()
		if o != record.Unawaited {
			continue
		}
		for _, key := range inputs[i].Match.Keys {
			v.monitor.DiscardKey(key, inputs[i].Topic)
		}
	}
}

// awaitRetry waits for delay, and meanwhile adds messages to next. It returns an error if the connection or ctx ends.
func (v *Receiver) awaitRetry(
	ctx context.Context, conn *mqtt.Subscriber, next *inboundBatch, delay time.Duration,
) error {
	due := time.After(delay)
	for {
		more := conn.C()
		if next.full() {
			more = nil
		}

		select {
		case <-due:
			return nil
		case m := <-more:
			next.add(v, m)
			next.applyControl(ctx, v, conn)
		case <-conn.Lost():
			return conn.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dropUnmatched counts a message to which no rule applies, and warns unless that is expected.
func (v *Receiver) dropUnmatched(m mqtt.Message) {
	if v.ingress.Ignores(m.Topic) {
		v.messages.WithLabelValues("ignored").Inc()
		v.reportIgnored(m.Topic)
		return
	}
	v.unmatched.Inc()
	v.monitor.Discard(setup.Rule{Kind: setup.Unmatched}, m.Topic)

	topic := m.Topic
	switch filter := v.ingress.DottedFilter(topic); {
	case m.Truncated():
		if v.throttle.Allow("oversized") {
			v.log.Warn("dropped an oversized message that is not an input", "topic", truncate(topic), "bytes", m.Size)
		}
	case filter != "":
		if v.throttle.Allow("dotted") {
			v.log.Warn("dropped a message because the broker turned the dots in its topic into slashes, "+
				"as RabbitMQ does; write the filter with slashes", "topic", truncate(topic), "filter", filter)
		}
	case ingress.Covers(v.sub.Filters, topic): // overlapping rules share a wider subscription
	case v.throttle.Allow("unmatched"): // a filter is left over from an earlier configuration
		v.log.Warn("dropped a message that matches no configured subscription", "topic", truncate(topic))
	}
}

// reportIgnored counts a message for each filter that excludes it from the rules.
func (v *Receiver) reportIgnored(topic string) {
	for _, filter := range v.ingress.Ignore {
		if record.FilterMatches(filter, topic) {
			v.monitor.Discard(setup.Rule{Kind: setup.Ignore, Filter: filter}, topic)
		}
	}
}
