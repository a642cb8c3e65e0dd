package relay

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/outbox"
)

// Conn is one connection to a broker. *mqtt.Client implements it, and tests use fakes.
type Conn interface {
	// Publish sends a message at QoS 1 without waiting for the PUBACK. The connection owns the payload until the PUBACK
	// arrives. Publish may block until the connection has capacity or ends.
	Publish(topic string, retain bool, payload []byte) mqtt.Delivery
	// Lost returns a channel that is closed when the connection has ended.
	Lost() <-chan struct{}
	// Err returns the reason why the connection ended, or nil while it is open.
	Err() error
	// Close disconnects gracefully, within a limited time.
	Close()
	// Kill closes the connection immediately.
	Kill()
}

// Options configures a Relay. The zero value is valid.
type Options struct {
	Window     int           // maximum number of records in flight; default outbox.Window
	AckBatch   int           // maximum number of records acknowledged in one transaction; default outbox.Window
	Poll       time.Duration // interval of polling for commits that no Notify announces; default 200 ms
	BackoffMin time.Duration // initial backoff between sessions; default 200 ms
	BackoffMax time.Duration // maximum backoff between sessions; default 30 s
	AckTimeout time.Duration // time without any PUBACK that ends a session, extended on slow links; default 3 s
	Grace      time.Duration // limit of each wait at shutdown: for PUBACKs, last heads and offline state; default 1 s
	// Batch makes the relay publish consecutive events of a run as one compressed message, for which they wait at most
	// this long. Other records never wait, and neither do the events before them. 0 publishes every event on its own.
	// At shutdown, the relay publishes the waiting events for up to three times Grace.
	Batch time.Duration
	// HoldPoison keeps a poison record pending, and its branch blocked, until an operator drops the record. By default,
	// the record becomes a dead letter after three failed deliveries, unless it is one of the runtime's own events.
	HoldPoison bool
	// ReceiptTimeout is how long a command may go without a receipt before it is reported as unreceipted. The default
	// is 24 h.
	ReceiptTimeout time.Duration
	Logger         *slog.Logger          // nil discards the log
	Metrics        prometheus.Registerer // nil leaves the metrics unregistered
	Forward        Forward               // supplies the inputs of best-effort routes; nil disables forwarding
	// Receiver runs while Run holds the lock. If it is nil, receiving, resends and command retries are disabled.
	Receiver *Receiver
	// ForwardDelay is called after a successful Forward, and returns how long Forward will find nothing unless
	// something is committed. If it is nil, Forward is called at every poll.
	ForwardDelay func() time.Duration
	// Folds learns from the sync requests how far each fold has confirmed. It may be nil. The caller runs it.
	Folds *outbox.FoldTracker
	// Birth publishes the node's state and detects copies of its database. If it is nil, the relay does neither. It
	// then also has no probe, so it never dead-letters a poison record.
	Birth *Birth
	// Monitor stores the state of the connections for postrider status, while Run holds the lock. It may be nil.
	Monitor *setup.Monitor
	// BrokerOff makes the relay call outbox.Outbox.Settle instead of connecting. Receiver and Birth then serve only a Device.
	BrokerOff bool
}

func (o Options) withDefaults() Options {
	o.Window = cmp.Or(o.Window, outbox.Window)
	o.AckBatch = cmp.Or(o.AckBatch, outbox.Window)
	o.Poll = cmp.Or(o.Poll, 200*time.Millisecond)
	o.BackoffMin = cmp.Or(o.BackoffMin, 200*time.Millisecond)
	o.BackoffMax = cmp.Or(o.BackoffMax, 30*time.Second)
	o.AckTimeout = cmp.Or(o.AckTimeout, 3*time.Second)
	o.Grace = cmp.Or(o.Grace, time.Second)
	o.ReceiptTimeout = cmp.Or(o.ReceiptTimeout, 24*time.Hour)
	o.Batch = max(o.Batch, 0)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}

// Relay publishes the outbox of one database to a broker.
type Relay struct {
	shared
	metrics *metrics
	health  relayHealth
	wake    retry.Wake

	// The constructor decides what a session does besides publishing. It calls each of prepare with its fence, dials, and
	// then runs the loops. connection names it for the monitor.
	prepare    []func(ctx context.Context, fence int64) error
	dial       dialFunc
	loops      []func(context.Context, *sideChannel) error
	connection setup.Connection

	commands *commandSender
	repair   *repairer     // nil without a Receiver, and for the publisher of a Device
	device   *Device       // nil without a device broker
	status   *DeviceStatus // nil without a status topic

	// The remaining fields carry what one session has learned to the next.

	// cursor belongs to the batchReader of the current session, and to Run between sessions.
	cursor outbox.Cursor
	// unacked has, for each branch, the highest LSN that earlier sessions have published but not acknowledged.
	unacked map[int64]int64
	// ackTimeout is the current PUBACK timeout. It doubles after each session that times out without progress.
	ackTimeout time.Duration
	// minAckTimeout is Options.AckTimeout, extended for the round trip of the current connection.
	minAckTimeout time.Duration
	// server is the last connection, or nil if that cannot fail over.
	server    clusterConn
	probation probation
	fallback  fallback
	// lostDuringResend is true if the last connection ended during a reply to a fold or a command retry. The next session
	// then starts resendPause.
	lostDuringResend atomic.Bool
	resendPause      cooldown
}

// New returns a relay that publishes the records in box. The relay calls dial once per session to connect to the
// broker. New does no I/O; call Run to start the relay.
func New(box *outbox.Outbox, topics record.Topics, dial func(context.Context) (Conn, error), o Options) *Relay {
	r := newPublisher(box, topics, dial, o, "relay", setup.Uplink)
	r.metrics.addBatches(o.Metrics, r.o.Batch)

	r.prepare = append(r.prepare, r.commands.prepare)
	if o.Forward != nil {
		r.loops = append(r.loops, r.commands.forwardLoop)
	}

	if o.Receiver != nil { // sync requests and receipts arrive through the receiver
		r.repair = newRepairer(r.shared, r.noteResend)
		o.Receiver.attach(o.Monitor, r.repair.handleSync)
		r.prepare = append(r.prepare, r.repair.prepare)
		r.loops = append(r.loops, r.repair.replyLoop, r.repair.announceHeadsLoop, r.commands.retryLoop)
	}

	if o.Birth != nil {
		o.Birth.attachRelay(r.o.Batch, o.Monitor)
		direct := r.dial
		r.dial = func(ctx context.Context) (Conn, error) { return o.Birth.connect(ctx, direct) }
	}
	return r
}

// newPublisher returns a relay whose sessions only publish records. component names it in the log and the metrics, and
// role for the monitor.
func newPublisher(box *outbox.Outbox, topics record.Topics, dial dialFunc, o Options, component, role string) *Relay {
	o = o.withDefaults()
	log := o.Logger.With("component", component)
	r := &Relay{
		box:        box,
		topics:     topics,
		o:          o,
		log:        log,
		throttle:   new(retry.Throttle),
		metrics:    newMetrics(o.Metrics, "postrider_"+component+"_"),
		wake:       retry.NewWake(),
		connection: setup.Connection{Role: role},
		unacked:    map[int64]int64{},
		ackTimeout: o.AckTimeout,
		probation:  probation{ignored: map[recordID]bool{}},
	}

	r.dial = r.adaptDial(dial)
	r.commands = newCommandSender(r.shared)
	box.LogTo(r.log)
	return r
}

// StateChecked returns a channel that is closed once the relay has first tried to find out from the broker whether the
// database is an older copy, and has stored what it found. Without Options.Birth, the channel is never closed.
func (r *Relay) StateChecked() <-chan struct{} {
	if r.o.Birth == nil {
		return nil
	}
	return r.o.Birth.stateChecked()
}

// Notify wakes the relay and its Device to check for new records and for inputs to forward. It does no I/O and never
// blocks. It only reduces latency: the relay also polls, so a missed call loses nothing.
func (r *Relay) Notify() {
	r.wake.Signal()
	r.commands.notify()
	if r.device != nil {
		r.device.publisher.wake.Signal()
	}
}

// ReportProblems replaces the problems in the node's state. The relay publishes every change, so the caller must limit
// their rate. ReportProblems never blocks, and does nothing without Options.Birth.
func (r *Relay) ReportProblems(problems []control.Problem) {
	if r.o.Birth != nil {
		r.o.Birth.reportProblems(problems)
	}
}
