// Package relay ships committed records from the outbox to the broker, at least once and in order. Run supervises one
// session at a time: it ends on any error or panic and starts again after a delay, and nothing of that reaches the
// executor, which only calls Notify. A session is one connection: it drains the outbox, publishes within a window, and
// moves the shipped marks only for records whose PUBACK came on this very connection. The outbox is the only queue, the
// supervisor the only reconnector. Exclusion is an OS lock on a file beside the database; every write names the fence of
// the session's lease, so that a stale relay changes nothing.
package relay

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// Conn is one connection to a broker. *mqtt.Client is one; tests have others.
type Conn interface {
	// Publish sends at QoS 1 and does not wait for the PUBACK. The payload belongs to the connection until then.
	Publish(topic string, retain bool, payload []byte) mqtt.Delivery
	Lost() <-chan struct{} // closed when the connection is gone
	Err() error            // why
	Close()                // orderly and bounded
	Kill()                 // at once
}

// Options of New; the zero value works.
type Options struct {
	Window     int           // records in flight; 0: outbox.Window
	AckBatch   int           // records per acknowledging transaction; 0: outbox.Window
	Poll       time.Duration // how often the outbox is looked at without a Notify; 0: 200 ms
	BackoffMin time.Duration // between sessions; 0: 0.2 s
	BackoffMax time.Duration // 0: 30 s
	AckTimeout time.Duration // without any PUBACK, at least; 0: 3 s
	Grace      time.Duration // at the end, for PUBACKs of what is in flight; 0: 1 s
	HoldPoison bool          // a record that drives the broker away waits until an operator drops it; false: it dies
	// ReceiptTimeout is after how long without a receipt a command is shown as unreceipted; 0: 24 h.
	ReceiptTimeout time.Duration
	Logger         *slog.Logger
	Metrics        prometheus.Registerer // nil: none
	Forward        Forward               // nil: nothing is forwarded
	Receiver       *Receiver             // runs while Run holds the lock; nil: nothing is received
	Birth          *Birth                // nil: nobody is told of the node, and no copy of its database is noticed
}

// Relay is the relay of one database.
type Relay struct {
	box        *outbox.Outbox
	topics     record.Topics
	dial       func(context.Context) (Conn, error)
	o          Options
	log        *slog.Logger
	metrics    *metrics
	wake       chan struct{}
	ackTimeout time.Duration   // doubles with every session that timed out without progress
	unacked    map[int64]int64 // per branch, the highest LSN that ended sessions published and did not see acknowledged
	probation  probation
	throttle   retry.Throttle
	forward    forwardState
	health     relayHealth

	syncRequests    chan syncRequest // not answered yet
	resendPause     cooldown         // no resends or command retries after one lost the connection, so that live records get through
	headsPause      cooldown         // no heads are sent after the broker rejected some
	isolateCommands cooldown         // commands are retried one at a time after the broker rejected a burst
}

// New returns a relay that ships box's records over connections made by dial, while it keeps other relays away.
func New(box *outbox.Outbox, topics record.Topics, dial func(context.Context) (Conn, error), o Options) *Relay {
	if o.Window == 0 {
		o.Window = outbox.Window
	}
	if o.AckBatch == 0 {
		o.AckBatch = outbox.Window
	}
	if o.Poll == 0 {
		o.Poll = 200 * time.Millisecond
	}
	if o.BackoffMin == 0 {
		o.BackoffMin = 200 * time.Millisecond
	}
	if o.BackoffMax == 0 {
		o.BackoffMax = 30 * time.Second
	}
	if o.AckTimeout == 0 {
		o.AckTimeout = 3 * time.Second
	}
	if o.Grace == 0 {
		o.Grace = time.Second
	}
	if o.ReceiptTimeout == 0 {
		o.ReceiptTimeout = 24 * time.Hour
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Relay{box: box, topics: topics, dial: dial, o: o, log: o.Logger.With("component", "relay"),
		metrics: newMetrics(o.Metrics), wake: make(chan struct{}, 1), ackTimeout: o.AckTimeout, unacked: map[int64]int64{},
		forward: forwardState{wake: make(chan struct{}, 1)}, syncRequests: make(chan syncRequest, maxQueuedSyncs)}
	if o.Receiver != nil {
		o.Receiver.onSync = r.handleSync
	}
	return r
}

// Notify has the relay look at the outbox, and at what is to be forwarded, now. It does no I/O, never blocks, and may be
// lost: the poll alone suffices.
func (r *Relay) Notify() {
	for _, wake := range [...]chan struct{}{r.wake, r.forward.wake} {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}
