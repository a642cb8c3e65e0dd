package relay

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/oklog/run"
	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/outbox"
)

// Receive takes inputs in, all or none, and says what became of each. After nil they are durable and may be acknowledged;
// an error is for what may succeed later: what can be no input is a dead letter.
type Receive func(ctx context.Context, in []record.Inbound) ([]record.Outcome, error)

// ReceiverOptions of NewReceiver; the zero value works.
type ReceiverOptions struct {
	KeepFor    time.Duration // how long a failing commit is retried before reconnecting; 0: 10 min
	BackoffMin time.Duration // between sessions; 0: 0.2 s
	BackoffMax time.Duration // 0: 30 s
	Grace      time.Duration // at shutdown, for the commit in flight; 0: 1 s
	Session    string        // tells apart, in the database, the kept sessions of several client ids at one broker
	Logger     *slog.Logger
	Metrics    prometheus.Registerer // nil: none
	Birth      *Birth                // the Relay's; nil: inputs are taken in whatever other copies of the database there are
}

// Receiver takes inputs from a broker. It has a connection and a kept session of its own: a client id that publishes as well
// would lose messages. A message is acknowledged after its input is committed, in the order of arrival; until then the
// broker keeps it and sends it again. A Relay runs it while it holds the lock of the database, beside its sessions: one
// failing does not stop the other.
//
// It subscribes when the broker has no session, or one that perhaps does not have all of its filters: then retained messages
// come again. A broker that is away is no reason; one that ends a connection instead of answering the CONNECT is, since it
// may have made an empty session of it.
type Receiver struct {
	box           *outbox.Outbox
	ingress       *record.Ingress
	broker        mqtt.Options
	receive       Receive
	o             ReceiverOptions
	log           *slog.Logger
	sub           mqtt.Subscription
	sessionKey    string                                   // broker host and Session: the key in the subscription table
	staleFilters  []string                                 // no longer configured, but possibly still in the broker's session
	filtersLoaded bool                                     // staleFilters has been read from the database
	onSync        func(topic record.Topic, payload []byte) // passes a fold's request to the Relay
	peerEpochs    map[string]int64                         // by node name
	throttle      retry.Throttle
	health        receiverHealth

	connected prometheus.Gauge
	messages  *prometheus.CounterVec
	unmatched prometheus.Counter
}

// NewReceiver returns a receiver of what comes on the topics of ingress, which Check has passed. The broker's client id must
// be no publisher's.
func NewReceiver(box *outbox.Outbox, ingress *record.Ingress, broker mqtt.Options, receive Receive, o ReceiverOptions) *Receiver {
	if o.KeepFor == 0 {
		o.KeepFor = 10 * time.Minute // each new connection has the broker send again what it is owed
	}
	if o.BackoffMin == 0 {
		o.BackoffMin = 200 * time.Millisecond
	}
	if o.BackoffMax == 0 {
		o.BackoffMax = 30 * time.Second
	}
	if o.Grace == 0 {
		o.Grace = time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	host := ""
	if u, err := mqtt.ParseBroker(broker.Broker); err == nil { // else no session ever comes about
		host = strings.TrimSpace(u.Host + " " + o.Session)
	}
	v := &Receiver{
		sessionKey: host,
		box:        box, ingress: ingress, broker: broker, receive: receive, o: o, log: o.Logger.With("component", "receiver"),
		sub: mqtt.Subscription{
			Filters:     ingress.Filters(),
			QoS0Filters: []string{ingress.Topics.SyncFilter(""), ingress.Topics.Receipts(box.Node()), ingress.Topics.NodeStateFilter()},
			Buffer:      inboundBuffer,
		},
		peerEpochs: map[string]int64{},
		connected:  prometheus.NewGauge(prometheus.GaugeOpts{Name: "postrider_inbound_connected", Help: "1 while inputs are subscribed at the broker."}),
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "postrider_inbound_messages_total",
			Help: "Inputs made of messages, once for each agent that gets one, by what became of them; unmatched: of none, the message was dropped.",
		}, []string{"outcome"}),
	}
	for _, outcome := range []record.Outcome{record.Stored, record.Duplicate, record.Conflict, record.DeadInput} {
		v.messages.WithLabelValues(string(outcome))
	}
	v.sub.BeforeConnect = func(ctx context.Context) error {
		v.sub.Resume = false
		return box.Connecting(ctx, host)
	}
	v.unmatched = v.messages.WithLabelValues("unmatched")
	if o.Metrics != nil {
		o.Metrics.MustRegister(v.connected, v.messages)
	}
	return v
}

// run keeps one session at a time until ctx ends, whatever goes wrong in it.
func (v *Receiver) run(ctx context.Context) {
	v.health.setRunning(true)
	defer v.health.setRunning(false)
	for failures := 0; ctx.Err() == nil; failures++ {
		v.health.loop.beat()
		progress := false
		err := recovering(func() error { return v.runSession(ctx, &progress) })()
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			err = errEnded
		}
		if progress {
			failures = 0
		}
		delay := retry.Backoff{Min: v.o.BackoffMin, Max: v.o.BackoffMax}.Delay(failures)
		v.health.ended(err, progress, delay)
		if reason := restartReason(err); v.throttle.Allow(reason) {
			level := slog.LevelWarn // brokers come back
			if errors.Is(err, errPanic) || errors.Is(err, errStore) {
				level = slog.LevelError
			}
			v.log.Log(ctx, level, "inputs are not received; they wait at the broker", "reason", reason, "err", err, "next_in", delay.Round(time.Millisecond))
		}
		retry.Sleep(ctx, delay)
	}
}

// runSession connects, subscribes and consumes until the connection or ctx ends.
func (v *Receiver) runSession(ctx context.Context, progress *bool) error {
	if v.o.Birth != nil {
		if err := v.o.Birth.awaitCheck(ctx); err != nil {
			return err
		}
	}
	if !v.filtersLoaded {
		dropped, granted, err := v.box.Subscribing(ctx, v.sessionKey, v.sub.Filters)
		if err != nil {
			return err
		}
		v.staleFilters, v.filtersLoaded, v.sub.Resume = dropped, true, granted
	}
	resume := v.sub.Resume
	conn, err := mqtt.Subscribe(ctx, v.broker, v.sub)
	if refused := (*mqtt.RefusedError)(nil); resume && errors.As(err, &refused) { // the broker looked at no session
		v.sub.Resume = true
		return errors.Join(err, v.recordSubscribed(ctx))
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	// Without the SUBACK nobody knows what the session has, and the next connection subscribes again.
	defer func() { v.sub.Resume = conn.Confirmed() }()
	v.connected.Set(1)
	defer v.connected.Set(0)
	connectedAt := time.Now()
	defer func() { *progress = *progress || time.Since(connectedAt) > stableSessionAge }()
	v.health.connected()
	if conn.Confirmed() {
		if err := v.recordSubscribed(ctx); err != nil {
			return err
		}
	}
	if resume && !conn.SessionPresent() && v.throttle.Allow("session lost") {
		v.log.Warn("the broker did not keep the session of this node's inputs; what was sent meanwhile is lost")
	}
	v.log.Info("inputs are subscribed", "client_id", v.broker.ClientID, "filters", len(v.sub.Filters), "session_kept", conn.SessionPresent())

	var g run.Group
	{ // consumer
		ctx, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error { return v.consume(ctx, conn, progress) }), func(error) { cancel() })
	}
	{ // removes stale filters; the UNSUBACK queues behind messages, so the consumer must run meanwhile
		ctx, cancel := context.WithCancel(ctx)
		g.Add(recovering(func() error {
			err := v.unsubscribe(ctx, conn)
			if err == nil {
				<-ctx.Done()
			}
			return err
		}), func(error) { cancel() })
	}
	return g.Run()
}

// recordSubscribed stores that the broker's session has all filters. It ignores cancellation, because otherwise the next
// process would subscribe again.
func (v *Receiver) recordSubscribed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return v.box.Subscribed(ctx, v.sessionKey, v.sub.Filters)
}

func (v *Receiver) unsubscribe(ctx context.Context, conn *mqtt.Subscriber) error {
	if len(v.staleFilters) == 0 {
		return nil
	}
	if conn.SessionPresent() {
		if err := conn.Unsubscribe(ctx, v.staleFilters...); err != nil {
			return err
		}
	}
	if err := v.box.Unsubscribed(ctx, v.sessionKey, v.staleFilters); err != nil {
		return err
	}
	v.log.Info("subscriptions are dropped", "filters", len(v.staleFilters))
	v.staleFilters = nil
	return nil
}
