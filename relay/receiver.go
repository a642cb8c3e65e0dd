package relay

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/oklog/run"
	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/outbox"
)

// Receive stores a batch of inputs atomically and returns the outcome of each. If it returns a nil error, the inputs
// are durable and their messages may be acknowledged. It must return an error only if a retry may succeed. An invalid
// input is not an error: it is stored as a dead letter.
type Receive func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error)

// ReceiverOptions configures a Receiver. The zero value is valid.
type ReceiverOptions struct {
	KeepFor    time.Duration // how long a failing commit is retried before reconnecting; default 10 min
	BackoffMin time.Duration // initial backoff between connections; default 200 ms
	BackoffMax time.Duration // maximum backoff between connections; default 30 s
	Grace      time.Duration // how long shutdown waits for the commit in flight; default 1 s
	// Session names the persistent MQTT session in the database. It keeps the subscriptions of different client IDs at
	// the same broker separate.
	Session string
	Logger  *slog.Logger          // nil discards the log
	Metrics prometheus.Registerer // nil leaves the metrics unregistered
	// Birth is the Relay's Birth. The receiver does not connect until Birth has found that no other database has the
	// node's name. If Birth is nil, the receiver accepts inputs regardless of other databases.
	Birth *Birth

	// MaxAge is the shortest maximum age of the node's inputs. If there is one, the receiver also measures the gaps in
	// its reception across restarts and pauses. ReadMaxAge takes it from the report of a node in another process.
	MaxAge     time.Duration
	ReadMaxAge bool
}

func (o ReceiverOptions) withDefaults() ReceiverOptions {
	// KeepFor is long, because each reconnect makes the broker redeliver all unacknowledged messages.
	o.KeepFor = cmp.Or(o.KeepFor, 10*time.Minute)
	o.BackoffMin = cmp.Or(o.BackoffMin, 200*time.Millisecond)
	o.BackoffMax = cmp.Or(o.BackoffMax, 30*time.Second)
	o.Grace = cmp.Or(o.Grace, time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}

// Receiver receives inputs from a broker. It acknowledges messages in order of arrival, each only after its input has
// been committed. Until then, the broker keeps the message and redelivers it on the next connection.
//
// The receiver has its own connection and a persistent MQTT session. It cannot share the publisher's client ID, because
// the publisher's clean session would discard the queued messages. A Relay runs the receiver while it holds the relay
// lock. A failure of one connection does not end the other. With a Birth, however, the receiver connects only after the
// check of the node's state has passed.
//
// The receiver subscribes on every connection, because a broker that has lost power may present an older session. That
// makes the broker resend its retained messages; see catchUp for the order, and retainedGate for who gets them.
type Receiver struct {
	box           *outbox.Outbox
	ingress       *ingress.Ingress
	broker        mqtt.Options
	receive       Receive
	o             ReceiverOptions
	log           *slog.Logger
	sub           mqtt.Subscription
	stored        *storedSession
	recipients    []ingress.Rule // the rules and inboxes under sub.Filters
	retained      retainedGate
	reception     *reception
	caughtUp      atomic.Bool                              // since the relay has taken the lock
	subscribed    atomic.Bool                              // this connection has its SUBACKs, and they are recorded
	granted       bool                                     // the database lists all filters as granted
	staleFilters  []string                                 // no longer configured, but possibly still subscribed
	filtersLoaded bool                                     // staleFilters has been read from the database
	onSync        func(topic record.Topic, payload []byte) // passes a fold's request to the Relay
	announced     peerStates
	access        *topicAccess
	peers         peerTable
	followed      followedPeers
	control       controlFilters
	queuedSyncs   queuedSyncs
	throttle      retry.Throttle
	health        receiverHealth
	monitor       *setup.Monitor                  // of the Relay; may be nil
	conn          atomic.Pointer[mqtt.Subscriber] // nil between sessions
	needed        retry.Wake                      // see awaitReceiver

	forDevices    bool            // it only commits inputs: it neither handles control messages nor sends any
	other         *Receiver       // the receiver at the node's other broker; nil without a Device
	onSubscribed  func()          // may be nil
	filtersMoved  <-chan struct{} // if not nil, stale filters are removed only after it is closed
	drainFailures int             // see maxDrainAttempts
	uplinkBirth   *Birth
	echoed        []atomic.Bool // for each rule, shared with other; see warnOfEcho

	connected prometheus.Gauge
	messages  *prometheus.CounterVec
	unmatched prometheus.Counter

	refusedReceipts prometheus.Counter
	subscriptions   prometheus.Gauge
}

// NewReceiver returns a receiver that subscribes to the topics of ingress and passes the inputs to receive. ingress
// must have passed its Check method. The client ID in broker must differ from that of every publisher.
func NewReceiver(
	box *outbox.Outbox, decoder *ingress.Ingress, broker mqtt.Options, receive Receive, o ReceiverOptions,
) *Receiver {
	o = o.withDefaults()
	log := o.Logger.With("component", "receiver")
	v := &Receiver{
		box:     box,
		ingress: decoder,
		broker:  withThrottle(broker),
		receive: receive,
		o:       o,
		log:     log,
		sub:     inboundSubscription(decoder, box.Node()),
		stored:  newStoredSession(box, broker.Broker, o.Session),
		access:  newTopicAccess(decoder.Topics, box.Node(), log),
		echoed:  make([]atomic.Bool, len(decoder.Rules)),
		needed:  retry.NewWake(),

		followed: followedPeers{changed: retry.NewWake(), byName: map[string]*followedPeer{}},
	}

	v.sub.OnNewSession = v.sessionCreated
	v.reception = newReception(v.stored, setup.Uplink, broker.ClientID, o.MaxAge)
	if o.Birth != nil {
		o.Birth.attachReceiver(broker)
	}

	v.initMetrics(o.Metrics, "postrider_inbound_")
	return v
}

// inputsOnly returns a receiver that commits inputs as v does, from another session. It has no filters yet.
func (v *Receiver) inputsOnly(broker mqtt.Options, o ReceiverOptions) *Receiver {
	o = o.withDefaults()
	d := &Receiver{
		box:        v.box,
		ingress:    v.ingress,
		broker:     withThrottle(broker),
		receive:    v.receive,
		o:          o,
		log:        o.Logger.With("component", "device"),
		stored:     newDeviceSession(v.box, broker),
		forDevices: true,
		echoed:     v.echoed,
		needed:     retry.NewWake(),
	}

	d.sub = mqtt.Subscription{Optional: true, Buffer: inboundBuffer, OnNewSession: d.sessionCreated}
	d.reception = newReception(d.stored, setup.Device, broker.ClientID, o.MaxAge)
	d.initMetrics(o.Metrics, "postrider_device_inbound_")
	return d
}

// withThrottle lets the connections subscribe to many filters faster than a cloud broker would allow.
func withThrottle(broker mqtt.Options) mqtt.Options {
	broker.Throttle = cmp.Or(broker.Throttle, &mqtt.Throttle{})
	return broker
}

func (v *Receiver) initMetrics(reg prometheus.Registerer, prefix string) {
	v.connected = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: prefix + "connected",
		Help: "1 while the node is subscribed to its inputs at the broker, otherwise 0.",
	})
	v.messages = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: prefix + "messages_total",
		Help: "Inputs received over MQTT, one per message and target agent, by outcome; " +
			"unmatched and ignored count dropped messages.",
	}, []string{"outcome"})
	v.subscriptions = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: prefix + "subscriptions",
		Help: "Rules and public agents that depend on the broker for inputs, whether or not it is connected.",
	})
	v.refusedReceipts = prometheus.NewCounter(prometheus.CounterOpts{
		Name: prefix + "refused_receipts_total",
		Help: "Receipts refused because their topic names another writer, " +
			"or is a legacy topic while those are turned off.",
	})

	for _, outcome := range []record.Outcome{
		record.Stored, record.Duplicate, record.Conflict, record.DeadInput, record.Waiting, record.Skipped, record.Unawaited,
	} {
		v.messages.WithLabelValues(string(outcome))
	}
	v.unmatched = v.messages.WithLabelValues("unmatched")
	v.messages.WithLabelValues("ignored")

	if reg != nil {
		reg.MustRegister(v.connected, v.messages)
	}
	if reg != nil && !v.forDevices {
		reg.MustRegister(v.refusedReceipts, v.subscriptions)
	}
}

// run runs one session at a time until ctx is done. After any error or panic, it reconnects with backoff.
func (v *Receiver) run(ctx context.Context) {
	v.health.loop.Beat()
	v.health.setRunning(true)
	defer v.health.setRunning(false)

	v.subscriptions.Set(float64(len(v.ingress.Public)))
	if v.other == nil { // otherwise the rules are at the device broker
		v.subscriptions.Add(float64(len(v.ingress.Rules)))
	}
	defer v.subscriptions.Set(0)

	// Another relay may have had the lock.
	v.filtersLoaded = false
	v.caughtUp.Store(false)
	v.reception.load()

	reconnect(ctx, &v.health.loop, v.runSession, func(end sessionResult, failures int) time.Duration {
		delay := v.limitDelay(end, retry.Backoff{Min: v.o.BackoffMin, Max: v.o.BackoffMax}.Delay(failures))
		v.health.ended(end.err, end.stable(), delay)
		v.reportDown(end.err)
		if isRefusal(end.err) { // the queue has been read, and nothing more will come
			v.reportCaughtUp()
		}

		if reason := restartReason(end.err); v.throttle.Allow(reason) {
			v.log.Log(ctx, end.logLevel(), "cannot receive inputs; they wait at the broker",
				"reason", reason, "err", end.err, "next_in", delay.Round(time.Millisecond))
		}

		v.backOff(ctx, delay)
		return 0
	})
}

// runSession connects, subscribes and consumes until the connection or ctx ends.
func (v *Receiver) runSession(ctx context.Context, end *sessionResult) error {
	if err := v.awaitAdmission(ctx); err != nil {
		return err
	}
	if !v.filtersLoaded {
		if err := v.loadFilters(ctx); err != nil {
			return err
		}
	}

	former, err := v.formerSessions(ctx)
	if err != nil {
		return err
	}

	v.sub.Resume = len(former) == 0 // a former session may lose its filters only once this one has them
	v.sub.Surplus = v.surplusControlFilters()
	v.health.loop.Suspend()
	conn, err := mqtt.Subscribe(ctx, v.broker, v.sub)
	v.health.loop.Beat()
	if err != nil {
		return err
	}
	defer conn.Close()

	v.reception.connected(conn.SessionPresent())
	if v.retained.close(); !conn.SessionPresent() {
		v.retained.open(nil)
	}

	if err := v.drainFormerSessions(ctx, conn, former); err != nil {
		return err
	}

	v.subscribed.Store(false)
	v.conn.Store(conn)
	defer v.conn.Store(nil)
	defer v.finishConnection(ctx, conn)
	defer v.connected.Set(0)
	connectedAt := time.Now()
	defer func() { end.age = time.Since(connectedAt) }()
	v.control.refusal.Store(nil)
	v.health.connected(func() string { return v.missingFilters(conn) })

	v.queuedSyncs.start()
	v.announced.current.Clear()
	return v.runLoops(ctx, conn, &end.progress)
}

// runLoops runs the goroutines of one connection until one of them returns.
func (v *Receiver) runLoops(ctx context.Context, conn *mqtt.Subscriber, progress *bool) error {
	var g run.Group
	g.Add(actor(ctx, func(ctx context.Context) error { return v.consume(ctx, conn, progress) }))
	g.Add(actor(ctx, func(ctx context.Context) error { return v.queueLoop(ctx, conn) }))
	g.Add(actor(ctx, func(ctx context.Context) error { return v.filterLoop(ctx, conn) }))
	if !v.forDevices {
		v.addControlLoops(ctx, &g, conn)
	}

	return g.Run()
}

// ping tests the receiver's connection, which would otherwise notice a failed link only at its next keep-alive. v may
// be nil.
func (v *Receiver) ping() {
	if v == nil {
		return
	}
	if conn := v.conn.Load(); conn != nil {
		conn.Ping()
	}
}
