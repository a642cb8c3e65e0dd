package fold

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	maxBatch      = 1024
	maxBatchBytes = 8 << 20 // of payloads: a batch of the largest records must not take all memory
)

// SubscriberOptions of NewSubscriber. Only Broker is required.
type SubscriberOptions struct {
	Broker     mqtt.Options // client id "": the fold's own
	Topics     record.Topics
	Partitions []int        // nil: all
	Tenant     string       // "": all
	Logger     *slog.Logger // nil: the fold's
	// The pause between sessions is random between 0 and a limit that doubles from MinBackoff to MaxBackoff and starts anew
	// after progress. 0: 0.2 s and 30 s.
	MinBackoff, MaxBackoff time.Duration
	// AskEvery is how often the nodes are asked what they have shipped, and the first pause before a missing event is asked for
	// again; 0: a minute. It is looked for sixty times as often.
	AskEvery time.Duration
}

// Subscriber carries events from a broker into a Fold.
type Subscriber struct {
	fold    *Fold
	o       SubscriberOptions
	log     *slog.Logger
	sub     mqtt.Subscription
	backoff retry.Backoff

	health   healthState
	presence presenceTable
}

// NewSubscriber checks and stores; Run does the work.
func NewSubscriber(f *Fold, o SubscriberOptions) (*Subscriber, error) {
	if o.Tenant != "" {
		if err := record.CheckName(o.Tenant); err != nil {
			return nil, fmt.Errorf("fold subscriber: tenant %w", err)
		}
	}
	if o.Topics.Root != "" {
		if err := record.CheckRoot(o.Topics.Root); err != nil {
			return nil, fmt.Errorf("fold subscriber: root %w", err)
		}
	}
	if o.Partitions == nil {
		for p := range record.Partitions {
			o.Partitions = append(o.Partitions, p)
		}
	}
	if err := record.CheckPartitions(o.Partitions); err != nil {
		return nil, fmt.Errorf("fold subscriber: %w", err)
	}
	if o.MinBackoff == 0 {
		o.MinBackoff = 200 * time.Millisecond
	}
	if o.AskEvery == 0 {
		o.AskEvery = time.Minute
	}
	if o.MaxBackoff == 0 {
		o.MaxBackoff = 30 * time.Second
	}
	log := f.log
	if o.Logger != nil {
		log = o.Logger.With("component", "fold")
	}
	o.Broker.ClientID = cmp.Or(o.Broker.ClientID, f.clientID)
	return &Subscriber{
		fold: f, o: o, log: log, backoff: retry.Backoff{Min: o.MinBackoff, Max: o.MaxBackoff},
		sub: mqtt.Subscription{
			Filters:     append(o.Topics.EventsFilters(o.Tenant, o.Partitions), o.Topics.ResendFilters(o.Tenant, f.name, o.Partitions)...),
			QoS0Filters: append(o.Topics.HeadsFilters(o.Tenant, o.Partitions), o.Topics.NodeStateFilter()),
			Buffer:      2 * maxBatch,
		},
	}, nil
}

// Announce has a broker that does not know this fold keep a session for it, and returns: what is published before the first
// subscription reaches nobody. Run must not be running.
func (s *Subscriber) Announce(ctx context.Context) error {
	conn, err := mqtt.Subscribe(ctx, s.o.Broker, s.sub)
	if err != nil {
		return err
	}
	conn.Close()
	return nil
}

// Run keeps one session at a time until ctx ends, whatever goes wrong in it, and returns nil then. It must run only once
// at a time.
func (s *Subscriber) Run(ctx context.Context) error {
	var throttle retry.Throttle
	for failures := 0; ; failures++ {
		s.health.heartbeat()
		progress, err := s.recoverSession(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if progress {
			failures = 0
		}
		delay := s.backoff.Delay(failures)
		s.health.disconnected(err, progress, delay)
		level := slog.LevelWarn // brokers come back
		if f := (*internalError)(nil); errors.As(err, &f) {
			level = slog.LevelError
		}
		if throttle.Allow(level.String()) {
			s.log.Log(ctx, level, "session ended; a new one follows", "err", err, "next_in", delay.Round(time.Millisecond))
		}
		if !retry.Sleep(ctx, delay) {
			return nil
		}
	}
}

// internalError needs an operator: it is a panic or a failed database write.
type internalError struct{ err error }

func (f *internalError) Error() string { return f.err.Error() }
func (f *internalError) Unwrap() error { return f.err }

// recoverSession runs a session and turns a panic into its error, so that one bug does not stop the fold.
func (s *Subscriber) recoverSession(ctx context.Context) (progress bool, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &internalError{fmt.Errorf("panic: %v\n%s", p, debug.Stack())}
		}
	}()
	err = s.session(ctx, &progress)
	return progress, err
}

// session takes in what comes on one connection. It acknowledges nothing that is not committed: an error leaves all of
// the batch to be delivered again on the next connection.
func (s *Subscriber) session(ctx context.Context, progress *bool) error {
	conn, err := mqtt.Subscribe(ctx, s.o.Broker, s.sub)
	if err != nil {
		// The broker may have lost its session and made an empty one meanwhile. Events are not retained: nothing comes again
		// because of a subscription.
		s.sub.Resume = false
		return err
	}
	defer conn.Close()
	// Without the SUBACK nobody knows what the session has, and the next connection subscribes again.
	defer func() { s.sub.Resume = conn.Confirmed() }()
	s.fold.metrics.connected.Set(1)
	defer s.fold.metrics.connected.Set(0)
	s.log.Info("subscribed", "client_id", s.o.Broker.ClientID, "session_kept", conn.SessionPresent())
	s.health.connected()
	if err := s.fold.backfillGapChecks(ctx); err != nil {
		return &internalError{err}
	}
	requestCtx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { s.runRequester(requestCtx, conn) })
	defer func() { cancel(); tasks.Wait() }()
	heartbeat := time.NewTicker(time.Second)
	defer heartbeat.Stop()
	b := receiveBatch{topics: s.o.Topics}
	for {
		select {
		case <-heartbeat.C:
			s.health.heartbeat()
			continue
		case m := <-conn.C():
			b.start(m)
		case <-conn.Lost():
			return conn.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		b.fill(conn.C())
		if _, err := s.fold.Apply(ctx, b.arrived); err != nil {
			return &internalError{err}
		}
		for i, ack := range b.acks {
			if t := b.arrived[i].control; t != nil && t.birth != nil {
				s.presence.update(t.birth)
			}
			ack()
		}
		*progress = true
	}
}

// receiveBatch holds received messages and their pending acknowledgements.
type receiveBatch struct {
	topics  record.Topics
	arrived []Arrived
	acks    []func()
	bytes   int
}

func (b *receiveBatch) start(m mqtt.Message) {
	clear(b.arrived) // lets go of the payloads
	clear(b.acks)
	b.arrived, b.acks, b.bytes = b.arrived[:0], b.acks[:0], 0
	b.add(m)
}

func (b *receiveBatch) add(m mqtt.Message) {
	b.arrived = append(b.arrived, Arrive(b.topics, m.Topic, m.Payload))
	b.acks = append(b.acks, m.Ack)
	b.bytes += len(m.Payload)
}

// fill takes what has come meanwhile and waits for nothing: the commit of one batch is the time in which the next comes.
func (b *receiveBatch) fill(c <-chan mqtt.Message) {
	for len(b.arrived) < maxBatch && b.bytes < maxBatchBytes {
		select {
		case m := <-c:
			b.add(m)
		default:
			return
		}
	}
}
