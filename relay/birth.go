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
var errStaleCopy = errors.New("this is not the newest copy of the node's database (run postrider restore to start a new epoch)")

const (
	announceInterval   = time.Minute     // how often the node announces a changed ship sequence
	tenantPollInterval = 2 * time.Second // how often it checks for a new tenant to announce, so that folds request its events
)

// maxCheckFailures is the number of consecutive failed state checks after which a session starts without the check.
const maxCheckFailures = 3

// Copy identifies one copy of a node's database. Its values come from the epoch file next to the database.
type Copy struct {
	Instance string // random ID of this copy; if it is empty (unknown), other copies cannot be detected
	Origin   string // instance that this database was copied from together with its epoch file; empty if none is known
	Older    string // evidence that this database is an older copy; empty if there is none
}

// Birth maintains the node's state as a retained message at the broker, and uses it to detect stale copies of the database.
// The state holds the instance of the database that is shipping, its epoch, and its ship sequence, which grows as records
// are shipped.
//
// Before each session, the relay reads the retained state over a separate connection. If the state shows a newer copy, the
// relay ships nothing. Otherwise it connects and publishes its own state. If another copy later connects with the same
// client ID, the broker disconnects this relay, whose next check then finds the other copy's state.
//
//	retained state                                   this database
//	Copy.Origin, offline, same epoch and not ahead   takes over: it was moved
//	another instance, lower epoch                    takes over: it was restored or is new
//	another instance, any other case                 ships nothing: it is a copy, or uses another node's name
//	this instance, not ahead                         continues, even if the state is a will that arrived late
//	this instance, ahead                             ships nothing: it is an older copy
//
// A state is ahead if it has a higher epoch than this database, or the same epoch and a higher ship sequence. After an
// unclean disconnect, the retained state is the will, which holds the ship sequence from the start of its session.
type Birth struct {
	box    *outbox.Outbox
	topic  string
	broker mqtt.Options
	copy   Copy
	public []string
	log    *slog.Logger

	readRetained func(context.Context, mqtt.Options, string) ([]byte, error) // mqtt.Retained, except in tests

	will          *mqtt.Will // for the next session; nil if the state topic is unusable
	checkFailures int        // consecutive failed checks
	topicErr      error      // why the state topic is unusable
	warned        bool

	firstCheck       sync.Once
	announcedSeq     atomic.Int64          // ship sequence in the last announcement
	announcedTenants atomic.Int64          // number of tenants in the last announcement
	checked          chan struct{}         // closed after the first check
	copyErr          atomic.Pointer[error] // result of the last conclusive check; nil if there is no newer copy
}

// NewBirth returns the Birth for the node that owns box. public lists the agents that accept inputs from any MQTT client.
// broker configures the connection that reads the retained state; it must have its own client ID.
func NewBirth(box *outbox.Outbox, topics record.Topics, broker mqtt.Options, copy Copy, public []string, log *slog.Logger) *Birth {
	return &Birth{box: box, topic: topics.NodeState(box.Node()), broker: broker, copy: copy, public: public,
		log: log.With("component", "relay"), readRetained: mqtt.Retained, checked: make(chan struct{})}
}

// Will returns the MQTT will for the next session, which marks the node as offline. It returns nil if the node's state
// cannot be stored at the broker.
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
		b.log.Warn("node state cannot be stored at the broker; a second copy of the database would not be detected",
			"topic", b.topic, "err", b.topicErr)
	}
	b.warned = true
}

// compare returns errStaleCopy if the retained state shows a newer copy of the database. See the table at Birth.
func (b *Birth) compare(retained []byte, stored outbox.Standing) error {
	if len(retained) == 0 {
		return nil
	}
	last, err := record.ParseBirth(retained)
	if err == nil && last.Node != b.box.Node() {
		err = fmt.Errorf("state belongs to node %s", last.Node)
	}
	switch {
	case err != nil:
		b.log.Warn("retained message is not a valid state of this node; replacing it", "topic", b.topic, "err", err)
	case last.Instance == b.copy.Origin && !last.Online && last.Epoch == stored.Epoch && last.ShipSeq <= stored.ShipSeq:
	case last.Instance != b.copy.Instance && last.Epoch >= stored.Epoch:
		b.copy.Origin = "" // another copy is in use; if a later check finds the origin offline, that may be only temporary
		return fmt.Errorf("%w: the broker reports another database for node %s in epoch %d; this database is in epoch %d",
			errStaleCopy, last.Node, last.Epoch, stored.Epoch)
	case last.Instance == b.copy.Instance && (last.Epoch > stored.Epoch || last.Epoch == stored.Epoch && last.ShipSeq > stored.ShipSeq):
		return fmt.Errorf("%w: the broker reports ship sequence %d in epoch %d; this database is at %d in epoch %d",
			errStaleCopy, last.ShipSeq, last.Epoch, stored.ShipSeq, stored.Epoch)
	}
	return nil
}

func (b *Birth) message(stored outbox.Standing, online bool) []byte {
	m := record.Birth{Node: b.box.Node(), Instance: b.copy.Instance, Epoch: stored.Epoch, ShipSeq: stored.ShipSeq, Online: online,
		DB: stored.DB, FirstEpoch: stored.FirstEpoch, BackupEpoch: stored.BackupEpoch}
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
		b.log.Warn("offline state could not be published", "err", err)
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
