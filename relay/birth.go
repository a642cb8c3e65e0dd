package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/outbox"
)

// errStaleCopy means that another database with this node's name is shipping, or has shipped records unknown to this one.
// Consumers may already hold different records under this database's next LSNs.
var errStaleCopy = errors.New("this is not the newest copy of the node's database; postrider restore begins a new life of it")

const (
	announceInterval   = time.Minute     // how often the node announces a changed ship sequence
	tenantPollInterval = 2 * time.Second // how soon it announces a new tenant, so that folds request its events
)

// maxCheckFailures is the number of consecutive failed state checks after which a session starts unchecked.
const maxCheckFailures = 3

// Copy is what stands beside a database, and tells it from its copies.
type Copy struct {
	Instance string // "": unknown, so that nothing can be told
	Origin   string // instance that it was copied from, with what stands beside it; "": none is known
	Older    string // what shows that this is an older copy; "": nothing does
}

// Birth is the state of a node that the broker retains: which instance of its database ships, in which epoch, and how
// far it has come. Every session reads it first, over a connection of its own, and ships nothing if it speaks of a newer
// copy; then it says its own. Whoever connects next with the same client id cuts the session, which then finds that.
//
//	retained                                  this database
//	of another instance and a lower epoch     takes over: it was restored, or is new
//	of another instance and any other epoch   ships nothing: it is a copy, or has the name of another node
//	of this instance, and not further         goes on, also when that is a last will that came late
//	of the one that this was copied from,     takes over: the database was moved
//	gone, and not further
//	of this instance, and further             ships nothing: it is an older copy
//
// After an unclean end the will stands there, which knows what was shipped when its session began.
type Birth struct {
	box    *outbox.Outbox
	topic  string
	broker mqtt.Options
	copy   Copy
	public []string
	log    *slog.Logger

	readRetained func(context.Context, mqtt.Options, string) ([]byte, error) // mqtt.Retained, except in tests

	will          *mqtt.Will // for the next session; nil if the state topic is unusable
	checkFailures int        // consecutive
	topicErr      error      // why the state topic is unusable
	warned        bool

	firstCheck       sync.Once
	announcedSeq     atomic.Int64          // ship sequence in the last announcement
	announcedTenants atomic.Int64          // number of tenants in it
	checked          chan struct{}         // closed after the first check
	copyErr          atomic.Pointer[error] // result of the last conclusive check; nil if there is no newer copy
}

// NewBirth returns the state of box's node; public are the agents that anybody may send to. broker says how to look at what
// is retained, with a client id of its own.
func NewBirth(box *outbox.Outbox, topics record.Topics, broker mqtt.Options, copy Copy, public []string, log *slog.Logger) *Birth {
	return &Birth{box: box, topic: topics.NodeState(box.Node()), broker: broker, copy: copy, public: public,
		log: log.With("component", "relay"), readRetained: mqtt.Retained, checked: make(chan struct{})}
}

// Will is the last will of the session that comes next: the broker says that the node is gone. nil: none.
func (b *Birth) Will() *mqtt.Will { return b.will }

// check reads the retained state and returns errStaleCopy if this database must not ship. A broker that forbids the state
// topic does not stop shipping; only copies that share the epoch file are detected then.
func (b *Birth) check(ctx context.Context) (err error) {
	defer func() {
		if found := err; errors.Is(found, errStaleCopy) {
			b.copyErr.Store(&found)
		} else if found == nil {
			b.copyErr.Store(nil)
		}
		b.firstCheck.Do(func() { close(b.checked) })
	}()
	b.will, b.topicErr = nil, nil
	if b.copy.Older != "" {
		return fmt.Errorf("%w: %s", errStaleCopy, b.copy.Older)
	}
	if b.copy.Instance == "" {
		b.topicErr = errors.New("the epoch file beside the database cannot be read")
		return nil
	}
	retained, err := b.readRetained(ctx, b.broker, b.topic)
	var refused *mqtt.RefusedError
	switch {
	case err == nil:
	case ctx.Err() != nil, errors.Is(err, mqtt.ErrUnreachable), errors.Is(err, mqtt.ErrCredentials):
		return err
	case errors.As(err, &refused) && (refused.Code == 3 || refused.Code == 4): // server unavailable or bad password: the session would fail too
		return err
	default: // a forbidden client ID, subscription or message; some brokers disconnect, others stay silent
		b.checkFailures++
		if b.checkFailures < maxCheckFailures && !errors.Is(err, mqtt.ErrNotDelivered) {
			return err
		}
		b.topicErr = err
		return nil
	}
	b.checkFailures = 0
	stored, err := b.box.Standing(ctx)
	if err == nil {
		err = b.compare(retained, stored)
	}
	if err != nil {
		return err
	}
	b.will = &mqtt.Will{Topic: b.topic, Payload: b.message(stored, false), Retain: true}
	return nil
}

// awaitCheck waits a limited time for the first check. It returns errStaleCopy while a newer copy exists, because that
// copy must receive the node's inputs.
func (b *Birth) awaitCheck(ctx context.Context) error {
	limit := time.NewTimer(stableSessionAge)
	defer limit.Stop()
	select {
	case <-b.checked:
	case <-limit.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := b.copyErr.Load(); err != nil {
		return *err
	}
	return nil
}

// warnUnchecked logs once that the node ships without the state check. It is called only after a session has connected:
// until then the cause may be a wrong password instead of the topic.
func (b *Birth) warnUnchecked() {
	if !b.warned {
		b.log.Warn("a second copy of the node's database would not be noticed: its state cannot be kept at the broker", "topic", b.topic, "err", b.topicErr)
	}
	b.warned = true
}

func (b *Birth) compare(retained []byte, stored outbox.Standing) error {
	if len(retained) == 0 {
		return nil
	}
	last, err := record.ParseBirth(retained)
	if err == nil && last.Node != b.box.Node() {
		err = fmt.Errorf("it is of node %s", last.Node)
	}
	switch {
	case err != nil:
		b.log.Warn("what the broker retains is no state of this node, and is replaced", "topic", b.topic, "err", err)
	case last.Instance == b.copy.Origin && !last.Online && last.Epoch == stored.Epoch && last.ShipSeq <= stored.ShipSeq:
	case last.Instance != b.copy.Instance && last.Epoch >= stored.Epoch:
		b.copy.Origin = "" // at the next check the origin may be offline only briefly
		return fmt.Errorf("%w: the broker knows another database of node %s, of epoch %d; this one is of epoch %d", errStaleCopy, last.Node, last.Epoch, stored.Epoch)
	case last.Instance == b.copy.Instance && (last.Epoch > stored.Epoch || last.Epoch == stored.Epoch && last.ShipSeq > stored.ShipSeq):
		return fmt.Errorf("%w: the broker knows of shipment %d in epoch %d, this one of %d in epoch %d", errStaleCopy, last.ShipSeq, last.Epoch, stored.ShipSeq, stored.Epoch)
	}
	return nil
}

func (b *Birth) message(stored outbox.Standing, online bool) []byte {
	m := record.Birth{Node: b.box.Node(), Instance: b.copy.Instance, Epoch: stored.Epoch, ShipSeq: stored.ShipSeq, Online: online}
	if online {
		m.Tenants, m.Public = stored.Tenants, b.public
	}
	return m.Append(nil)
}

// announce publishes the node's current state as a retained message. The delivery is nil if the state topic is unusable.
func (b *Birth) announce(ctx context.Context, conn Conn, online bool) (mqtt.Delivery, error) {
	if b.will == nil {
		b.warnUnchecked()
		return nil, nil
	}
	stored, err := b.box.Standing(ctx)
	if err != nil {
		return nil, err
	}
	b.announcedSeq.Store(stored.ShipSeq)
	b.announcedTenants.Store(int64(len(stored.Tenants)))
	return conn.Publish(b.topic, true, b.message(stored, online)), nil
}

// announceLoop announces the state when a tenant is added, and periodically while records are shipped, until ctx ends.
func (b *Birth) announceLoop(ctx context.Context, conn Conn) error {
	tick := time.NewTicker(tenantPollInterval)
	defer tick.Stop()
	for announcedAt := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		stored, err := b.box.Standing(ctx)
		if err == nil && (int64(len(stored.Tenants)) != b.announcedTenants.Load() || stored.ShipSeq != b.announcedSeq.Load() && time.Since(announcedAt) >= announceInterval) {
			announcedAt = time.Now()
			_, err = b.announce(ctx, conn, true)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// announceOffline publishes the offline state, like the last will but with the current ship sequence. With waitForAck it
// waits for the PUBACK, at most for limit.
func (b *Birth) announceOffline(ctx context.Context, conn Conn, waitForAck bool, limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	d, err := b.announce(ctx, conn, false)
	if err != nil {
		b.log.Warn("the node's end could not be told", "err", err)
	}
	if d == nil || !waitForAck {
		return
	}
	select {
	case <-d.Done():
	case <-conn.Lost():
	case <-ctx.Done():
	}
}
