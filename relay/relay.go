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
	box           *outbox.Outbox
	topics        record.Topics
	dial          func(context.Context) (Conn, error)
	o             Options
	log           *slog.Logger
	metrics       *metrics
	wake          retry.Wake
	ackTimeout    time.Duration   // current PUBACK timeout; doubles after each session that times out without progress
	server        clusterConn     // the last connection; nil if it cannot fail over
	minAckTimeout time.Duration   // Options.AckTimeout, extended for the round trip of the current connection
	unacked       map[int64]int64 // per branch, the highest LSN that earlier sessions published but did not acknowledge
	cursor        outbox.Cursor   // owned by the batchReader of the current session, and by Run between sessions
	probation     probation
	fallback      fallback
	throttle      retry.Throttle
	forward       forwardState
	health        relayHealth
	device        *Device       // nil without a device broker
	status        *DeviceStatus // may be nil
	forDevices    bool          // this is the publisher of a Device

	syncRequests     *syncQueue  // requests from folds that await a reply
	lostDuringResend atomic.Bool // the last connection ended during a reply to a fold or a command retry
	resendPause      cooldown    // see pauseResendsAfterDisconnect
	headsPause       cooldown    // no heads are sent after the broker rejected some
	announcePause    cooldown    // the same for heads that no fold requested
	headsSent        sentHeads
	isolateCommands  cooldown // commands are retried one at a time after the broker rejected a burst
}

// New returns a relay that publishes the records in box. The relay calls dial once per session to connect to the
// broker. New does no I/O; call Run to start the relay.
func New(box *outbox.Outbox, topics record.Topics, dial func(context.Context) (Conn, error), o Options) *Relay {
	return newRelay(box, topics, dial, o, false)
}

func newRelay(box *outbox.Outbox, topics record.Topics, dial dialFunc, o Options, forDevices bool) *Relay {
	component := "relay"
	if forDevices {
		component = "device"
	}

	o = o.withDefaults()
	r := &Relay{
		box:          box,
		topics:       topics,
		o:            o,
		log:          o.Logger.With("component", component),
		forDevices:   forDevices,
		metrics:      newMetrics(o.Metrics, "postrider_"+component+"_"),
		wake:         retry.NewWake(),
		ackTimeout:   o.AckTimeout,
		unacked:      map[int64]int64{},
		forward:      forwardState{wake: retry.NewWake()},
		syncRequests: newSyncQueue(),
	}
	if !forDevices {
		r.metrics.addBatches(o.Metrics, o.Batch)
	}
	box.LogTo(r.log)
	r.probation.ignored = map[recordID]bool{}

	dial = r.adaptDial(dial)
	r.dial = dial
	if o.Birth != nil {
		o.Birth.attachRelay(o.Batch, o.Monitor)
		r.dial = func(ctx context.Context) (Conn, error) { return o.Birth.connect(ctx, dial) }
	}

	if o.Receiver != nil {
		o.Receiver.onSync, o.Receiver.monitor = r.handleSync, o.Monitor
	}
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
	r.forward.wake.Signal()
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
