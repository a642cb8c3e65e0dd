package relay

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/outbox"
)

const (
	announceInterval   = time.Minute            // how often the node announces a changed ship sequence
	tenantPollInterval = 2 * time.Second        // how often it checks for a new tenant, which folds must learn of
	retainInterval     = time.Second            // minimum time between retained messages per topic; a cloud quota
	answerInterval     = 500 * time.Millisecond // minimum time between answers to probes and to requests for the birth
)

// Copy identifies one copy of a node's database. Its values, except URL, come from the epoch file next to the
// database.
type Copy struct {
	Instance string // random ID of this copy; if it is empty (unknown), other copies cannot be detected
	Origin   string // instance that this database was copied from together with its epoch file; empty if none is known
	Older    string // evidence that this database is an older copy; empty if there is none
	URL      string // where people reach the console of this copy; empty if it has no public URL
}

// Birth maintains the node's state at the broker, and ensures that only one database ships and receives under the
// node's name. The state holds the ID and the instance of that database, its epoch, and its ship sequence, which grows
// as records are shipped.
//
// Before each session, the relay reads the state over a separate connection. It ships nothing if it finds a newer copy
// of its database, or a live database that takes precedence; package presence has the rules. Otherwise it connects and
// publishes its own state. During the session, the Receiver passes on the messages of the state topic, so that the node
// answers probes and yields to an older database that returns.
//
// After an unclean disconnect, the retained state is the will, which holds the ship sequence from the start of its
// session. The node therefore also retains its current ship sequence on the progress topic.
type Birth struct {
	box    *outbox.Outbox
	topics record.Topics
	topic  string
	broker mqtt.Options
	copy   Copy
	public []string
	log    *slog.Logger

	// readPresence is presence.Read, except in tests.
	readPresence func(context.Context, presence.Query) (presence.Report, error)

	// The attach methods set these fields. batch and monitor are the relay's options, and inbound is the Receiver's
	// connection. The pointers may be nil.
	batch     time.Duration
	monitor   *setup.Monitor
	inbound   *mqtt.Options
	hasDevice bool

	// The fields from here to lastOlder change only between sessions. will is for the next session.
	will *mqtt.Will
	// features says what the broker refused in the last session.
	features features
	// progressUsable is true if the broker permits the progress topic.
	progressUsable bool
	// checkFailures counts the consecutive checks that have failed.
	checkFailures int
	// topicErr says why the state topic is unusable, or is nil. warned is true once that has been logged.
	topicErr error
	warned   bool
	// lastOlder is the last state of an older database that caused queued inputs to be discarded.
	lastOlder olderStateID

	// admission refuses the Receiver, and displaced refuses the Device; see birth_admission.go. deciding is locked while
	// displaced is changed and stored.
	admission, displaced admission
	deciding             channelLock
	// deviceTaken is true from when the database regains its name until the Device has discarded its queued inputs.
	deviceTaken atomic.Bool
	// contested is true if another database has been seen since the last session began.
	contested atomic.Bool
	// sharedID is true if the broker gives all of the node's connections one client ID.
	sharedID atomic.Bool

	cache stateCache
	// endStandby is nil while standby is not running.
	endStandby func()

	// retaining is locked while a retained state is built and published, so that the newest stays.
	retaining channelLock
	// retainedAt and progressAt delay the next retained message on the state topic and on the progress topic.
	retainedAt, progressAt cooldown
	// These fields describe the last retained state: its ship sequence, its number of tenants, and its inventory, which
	// is nil before the first.
	announcedSeq, announcedTenants atomic.Int64
	retainedInventory              atomic.Pointer[retainedInventory]

	// Each of these signals wakes one loop of run. Between sessions, problemsChanged wakes standby.
	asked           retry.Wake // a probe or a request for the state has arrived
	replaced        retry.Wake // another message has overwritten the retained state
	advanced        retry.Wake // the ship sequence has grown
	wantParts       retry.Wake // the further parts of a long state must be published
	problemsChanged retry.Wake // the problems differ from those in the last retained state
	// yielded ends the session, because another database takes precedence.
	yielded chan error

	// markChecked closes checked, after the first check of the state. It may be called again.
	checked     chan struct{}
	markChecked func()
}

// NewBirth returns the Birth for the node that owns box. public lists the agents that accept inputs from any MQTT
// client. broker configures the connection that reads the retained state; it must have its own client ID.
func NewBirth(
	box *outbox.Outbox, topics record.Topics, broker mqtt.Options, copy Copy, public []string, log *slog.Logger,
) *Birth {
	b := &Birth{
		box:          box,
		topics:       topics,
		topic:        topics.NodeState(box.Node()),
		broker:       broker,
		copy:         copy,
		public:       public,
		log:          log.With("component", "relay"),
		readPresence: presence.Read,
		wantParts:    retry.NewWake(),
		asked:        retry.NewWake(),
		replaced:     retry.NewWake(),
		advanced:     retry.NewWake(),
		yielded:      make(chan error, 1),
		deciding:     make(channelLock, 1),
		checked:      make(chan struct{}),

		retaining:       make(channelLock, 1),
		problemsChanged: retry.NewWake(),
	}
	b.markChecked = sync.OnceFunc(func() { close(b.checked) })
	b.admission.set(errNotChecked)
	b.displaced.set(nil)
	return b
}

// The constructors of the other parts tell the Birth what the node's state must say about them.

func (b *Birth) attachRelay(batch time.Duration, m *setup.Monitor) {
	b.batch = batch
	b.monitor = m
}

func (b *Birth) attachReceiver(inbound mqtt.Options) { b.inbound = &inbound }
func (b *Birth) attachDevice()                       { b.hasDevice = true }

// start loads what the database knows about its name, and starts standby. The relay calls it when it has taken the lock.
// b may be nil.
func (b *Birth) start(ctx context.Context, brokerOff bool) error {
	if b == nil {
		return nil
	}
	if err := b.loadDisplaced(ctx); err != nil {
		return err
	}
	if brokerOff {
		b.markChecked() // there is no state to wait for
		return nil
	}

	if _, err := b.readStanding(ctx); err != nil {
		return err
	}
	b.startStandby(ctx)
	return nil
}

// stateChecked returns a channel that is closed after the first check of the node's state.
func (b *Birth) stateChecked() <-chan struct{} { return b.checked }

// Will returns the MQTT will for the next session, which marks the node as offline. It returns nil if the broker does
// not accept one.
func (b *Birth) Will() *mqtt.Will { return b.will }

// KeepSession reports whether the next session must connect with mqtt.Options.KeepSession, because a clean connection
// would discard the inputs that are queued for the Receiver.
func (b *Birth) KeepSession() bool { return b.sharedID.Load() }

// state returns the node's state message. A will and a progress message carry no tenants.
func (b *Birth) state(stored outbox.Standing, online bool) *control.Birth {
	m := &control.Birth{
		Node:        b.box.Node(),
		Instance:    b.copy.Instance,
		Epoch:       stored.Epoch,
		ShipSeq:     stored.ShipSeq,
		Online:      online,
		DB:          stored.DB,
		FirstEpoch:  stored.FirstEpoch,
		BackupEpoch: stored.BackupEpoch,
		Session:     sessionHash(b.inbound),
		URL:         b.copy.URL,
	}
	m.SetHold(b.batch)
	if online {
		m.Tenants = stored.Tenants
		m.Public = b.public
		m.Direct = b.inbound != nil
	}
	return m
}

// publishState publishes the node's current state, retained if the broker accepts that. It waits for retainInterval if
// necessary. last is for the offline state. The delivery is nil if the state topic is unusable or was yielded.
func (b *Birth) publishState(
	ctx context.Context, conn Conn, online bool, last ...control.LastEvent,
) (mqtt.Delivery, error) {
	if b.topicErr != nil {
		return nil, nil
	}
	if _, err := b.readStanding(ctx); err != nil {
		return nil, err
	}

	if d := b.retainState(ctx, conn, online, last...); d != nil {
		return d, nil
	}
	return nil, context.Cause(ctx)
}

// retainState is publishState with the cached state. It returns nil if ctx ends first, or if the database has yielded,
// because the state then belongs to the other database.
func (b *Birth) retainState(ctx context.Context, conn Conn, online bool, last ...control.LastEvent) mqtt.Delivery {
	b.retaining.Lock()
	defer b.retaining.Unlock()
	if !b.features.noRetain && !b.awaitQuota(ctx, &b.retainedAt) {
		return nil
	}
	if len(b.yielded) > 0 {
		return nil
	}

	b.problemsChanged.Clear()
	stored, _ := b.cache.get()
	b.announcedSeq.Store(stored.ShipSeq)
	b.announcedTenants.Store(int64(len(stored.Tenants)))
	b.retainedInventory.Store(&retainedInventory{setup.InventoryOf(b.monitor), time.Now()})
	defer b.retainedAt.start(retainInterval)
	return conn.Publish(b.topic, !b.features.noRetain, b.firstPart(stored, online, last...))
}

// awaitQuota waits until the next retained message may be published, and reports false if ctx ends first.
func (b *Birth) awaitQuota(ctx context.Context, next *cooldown) bool {
	wait := next.remaining()
	return wait == 0 || b.broker.Prompt || retry.Sleep(ctx, wait)
}

// repeatState publishes the node's current state without retaining it. The delivery is nil if the state topic is
// unusable.
func (b *Birth) repeatState(ctx context.Context, conn Conn) (mqtt.Delivery, error) {
	if b.topicErr != nil {
		return nil, nil
	}

	stored, err := b.readStanding(ctx)
	if err != nil {
		return nil, err
	}
	return conn.Publish(b.topic, false, b.firstPart(stored, true)), nil
}

// run keeps the node's state current during a session. It returns nil when ctx ends, and an error if the session must
// end.
func (b *Birth) run(ctx context.Context, conn Conn) error {
	if b.topicErr != nil {
		return b.recheckLoop(ctx)
	}

	var g run.Group
	loops := []func(context.Context, Conn) error{b.retainLoop, b.answerLoop, b.progressLoop, b.partsLoop, b.problemsLoop}
	for _, loop := range loops {
		g.Add(actor(ctx, func(ctx context.Context) error { return loop(ctx, conn) }))
	}

	if err := g.Run(); ctx.Err() == nil {
		return err
	}
	return nil
}

// retainLoop announces the state when it was overwritten, when a tenant is added, and periodically while records are
// shipped.
func (b *Birth) retainLoop(ctx context.Context, conn Conn) error {
	start := time.Now()
	announcedAt := start
	poller := b.box.Poller(tenantPollInterval)
	current := false // the last read has found nothing to announce, now or later

	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-b.yielded:
			return err
		case <-b.replaced:
		case <-time.After(retry.UntilTick(tenantPollInterval)):
			if time.Since(start) > sharedIDExpiry {
				b.sharedID.Store(false)
			}
			if b.inventoryDue() {
				b.problemsChanged.Signal()
			}
			if !poller.Changed() && current {
				continue
			}

			stored, err := b.readStanding(ctx)
			if err != nil {
				return err
			}
			shipped := stored.ShipSeq != b.announcedSeq.Load()
			newTenant := int64(len(stored.Tenants)) != b.announcedTenants.Load()
			current = !shipped && !newTenant
			progressDue := shipped && time.Since(announcedAt) >= announceInterval
			if !newTenant && !progressDue {
				continue
			}
		}

		if b.awaitQuota(ctx, &b.retainedAt) {
			announcedAt = time.Now()
			if _, err := b.publishState(ctx, conn, true); err != nil {
				return err
			}
		}
	}
}

// answerLoop confirms the state on request. Requests that arrive within answerInterval share one answer.
func (b *Birth) answerLoop(ctx context.Context, conn Conn) error {
	for b.asked.Wait(ctx) {
		if _, err := b.repeatState(ctx, conn); err != nil {
			return err
		}
		retry.Sleep(ctx, answerInterval)
	}
	return nil
}

// progressLoop retains the ship sequence whenever it has grown.
func (b *Birth) progressLoop(ctx context.Context, conn Conn) error {
	for b.advanced.Wait(ctx) && retry.Sleep(ctx, b.progressAt.remaining()) {
		if !b.progressUsable || b.features.noRetain {
			continue
		}

		stored, err := b.readStanding(ctx)
		if err != nil {
			return err
		}

		progress := b.state(stored, false)
		progress.URL = "" // folds read it from the state, and this message is frequent
		conn.Publish(b.topics.NodeProgress(b.box.Node()), true, progress.Append(nil))
		b.progressAt.start(retainInterval)
	}
	return nil
}

// announceAgain notes that another node or a fold has asked for the state. b may be nil.
func (b *Birth) announceAgain() {
	if b != nil {
		b.asked.Signal()
	}
}

// shipped notes that the ship sequence has grown. b may be nil.
func (b *Birth) shipped() {
	if b != nil {
		b.advanced.Signal()
	}
}

// lostName reports whether another database has the node's name. b may be nil.
func (b *Birth) lostName() bool {
	return b != nil && (len(b.yielded) > 0 || isBlocked(b.admission.err()))
}

// announceOffline publishes the offline state, like the last will but with the current ship sequence. With waitForAck
// it waits for the PUBACK, at most for limit.
func (b *Birth) announceOffline(
	ctx context.Context, conn Conn, last []control.LastEvent, waitForAck bool, limit time.Duration,
) {
	if b.lostName() {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.retainedAt.remaining()+max(stopReadTimeout, limit))
	defer cancel()

	d, err := b.publishState(ctx, conn, false, last...)
	if err != nil {
		b.log.Warn("offline state could not be published", "err", err)
	}
	if d == nil || !waitForAck {
		return
	}

	select {
	case <-d.Done():
	case <-conn.Lost():
	case <-time.After(limit):
	}
}

// The state of a node with many tenants exceeds the limit for a control message. It is then sent in parts, which differ
// only in their lists of names. The first part is retained, and the others follow it.

// partInterval separates the parts, so that they do not delay records on a slow link.
const partInterval = 2 * time.Second

// firstPart returns the payload of the state's first part, and schedules the others.
func (b *Birth) firstPart(stored outbox.Standing, online bool, last ...control.LastEvent) []byte {
	parts := b.stateWithProblems(stored, online).Split()
	if len(parts) > 1 {
		b.wantParts.Signal()
	}

	parts[0].SetLast(last)
	return parts[0].Append(nil)
}

// partsLoop publishes the parts after the first whenever they are scheduled.
func (b *Birth) partsLoop(ctx context.Context, conn Conn) error {
	for b.wantParts.Wait(ctx) {
		for i := 1; retry.Sleep(ctx, partInterval) && len(b.yielded) == 0; i++ {
			stored, err := b.readStanding(ctx)
			if err != nil {
				return err
			}

			parts := b.stateWithProblems(stored, true).Split()
			if i >= len(parts) {
				break
			}
			conn.Publish(b.topic, false, parts[i].Append(nil))
		}
	}
	return nil
}
