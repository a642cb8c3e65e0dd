package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

const (
	// maxCheckFailures is the number of consecutive failed state checks after which the relay tests whether the broker
	// forbids the check.
	maxCheckFailures = 3
	// nameInUseInterval is the longest delay between checks while another database has the node's name.
	nameInUseInterval = 2 * time.Second
)

// recheckBackoff spaces the checks of a session that runs without the state topic.
var recheckBackoff = retry.Backoff{Min: 10 * time.Second, Max: time.Hour}

var errStateUsable = errors.New("the node state can be read again; reconnecting to announce the node")

// isBlocked reports whether err means that another database, or another copy of this one, has the node's name.
func isBlocked(err error) bool {
	return errors.Is(err, presence.ErrOutdated) || errors.Is(err, presence.ErrNameInUse)
}

// olderStateID identifies a state of an older database, so that reading it again does not discard the queued inputs
// again.
type olderStateID struct {
	instance       string
	epoch, shipSeq int64
}

// checkState reads the node's state at the broker. It returns an error if no session may start. If it returns nil and
// sets topicErr, the broker seems to forbid the state topic, which does not stop shipping.
func (b *Birth) checkState(ctx context.Context) error {
	b.topicErr = nil

	evidence, err := b.box.Outdated(ctx)
	if err != nil {
		return err
	}
	evidence = cmp.Or(b.copy.Older, evidence)
	if evidence != "" {
		return fmt.Errorf("%w: %s", presence.ErrOutdated, evidence)
	}

	if b.copy.Instance == "" {
		b.topicErr = errors.New("the epoch file beside the database cannot be read")
		return nil
	}

	self, err := b.self(ctx)
	if err != nil {
		return err
	}
	report, err := b.read(ctx, self, b.contested.Load())
	if err != nil {
		if ctx.Err() != nil || failsAnyConnection(err) {
			return err
		}

		// A forbidden client ID, subscription or message; some brokers disconnect, others stay silent. Or an outage.
		b.checkFailures++
		if b.checkFailures < maxCheckFailures && !errors.Is(err, mqtt.ErrNotDelivered) {
			return err
		}
		b.topicErr = err
		return nil
	}

	b.checkFailures = 0
	b.progressUsable = report.ProgressUsable
	if report.Invalid != nil {
		b.log.Warn("retained message is not a valid state of this node; replacing it",
			"topic", b.topic, "err", report.Invalid)
	}

	err = b.decide(ctx, self, report)
	if errors.Is(err, presence.ErrOutdated) {
		// Another copy is in use; if a later check finds the origin offline, that may be only temporary.
		b.copy.Origin = ""
	}
	b.contested.Store(errors.Is(err, presence.ErrNameInUse))
	return err
}

// failsAnyConnection reports whether err would also fail a connection with another client ID, will or topic.
func failsAnyConnection(err error) bool {
	refused, ok := errors.AsType[*mqtt.RefusedError](err)
	return ok && (refused.Code == 3 || refused.Code == 4) || // server unavailable, or bad password
		errors.Is(err, mqtt.ErrUnreachable) || errors.Is(err, mqtt.ErrCredentials)
}

// read returns what the broker knows about the node's name. See presence.Query for contested.
func (b *Birth) read(ctx context.Context, self presence.Self, contested bool) (presence.Report, error) {
	if err := b.checkSharedID(ctx); err != nil {
		return presence.Report{}, err
	}
	q := presence.Query{Broker: b.broker, Topics: b.topics, Self: self, Claim: true, Contested: contested}
	q.Broker.KeepSession = b.sharedID.Load()
	return b.readPresence(ctx, q)
}

// self describes this database for the check.
func (b *Birth) self(ctx context.Context) (presence.Self, error) {
	stored, err := b.box.Standing(ctx)
	if err != nil {
		return presence.Self{}, err
	}
	subscribed, err := b.box.HasSession(ctx, "")
	return presence.Self{
		Birth:  *b.state(stored, false),
		Origin: b.copy.Origin,
		New:    stored.ShipSeq == 0 && !subscribed,
	}, err
}

// decide stores what a report reveals about this database, and returns an error if it must not ship.
func (b *Birth) decide(ctx context.Context, self presence.Self, report presence.Report) error {
	d := self.Decide(report)
	b.setDisplaced(ctx, d.Err, slices.ContainsFunc(report.States, func(s presence.State) bool {
		return self.IsCopy(s.Birth) && s.Instance != self.Instance
	}))

	if s := d.OlderDatabase; s != nil {
		if seen := (olderStateID{s.Instance, s.Epoch, s.ShipSeq}); s.Live || seen != b.lastOlder {
			b.lastOlder = seen
			b.admission.inputsTakenBy(&s.Birth)
		}
	}

	var err error
	if d.Behind != "" {
		b.copy.Older = d.Behind // in case it cannot be stored
		err = b.box.MarkOutdated(ctx, d.Behind)
	} else if d.FirstEpoch != self.FirstEpoch {
		err = b.box.RaiseFirstEpoch(ctx, d.FirstEpoch)
	}
	return errors.Join(d.Err, err)
}

// recheckLoop runs during a session without the state topic. It returns errStateUsable once the topic can be read,
// because the cause may have been an outage or an ACL that has been corrected.
func (b *Birth) recheckLoop(ctx context.Context) error {
	for failures := 0; ; failures++ {
		select {
		case <-ctx.Done():
			return nil
		case err := <-b.yielded: // the Receiver has stopped, and only a new session admits it again
			return err
		case <-time.After(recheckBackoff.Limit(failures)):
		}

		if b.copy.Instance == "" {
			continue
		}
		self, err := b.self(ctx)
		if err != nil {
			continue
		}
		if _, err := b.read(ctx, self, false); err == nil {
			return errStateUsable
		}
	}
}

// observe handles a message on the node's own state topic. The Receiver calls it.
func (b *Birth) observe(ctx context.Context, payload []byte, retained bool) error {
	if len(payload) == 0 { // the retained state was deleted
		b.replaced.Signal()
		return nil
	}

	probe, isProbe := presence.ParseProbe(payload)
	if isProbe {
		b.asked.Signal()
	}

	other := probe.Claim
	if m, err := control.ParseBirth(payload); err == nil {
		other = &m
	}
	if other == nil || other.Node != b.box.Node() {
		return nil
	}

	stored, err := b.box.Standing(ctx)
	if err != nil {
		return err
	}
	self := presence.Self{Birth: *b.state(stored, false)}
	own := self.IsCopy(*other) && other.Instance == self.Instance
	secondCopy := !own && self.IsCopy(*other) && other.Epoch == self.Epoch
	isLive := other.Online && !retained

	switch {
	case isProbe:
		if self.Decide(presence.Report{Claims: []control.Birth{*other}}).Err != nil {
			b.contested.Store(true)
		}
		return nil
	case own && other.Online, secondCopy:
		return nil // of two copies in one epoch, the one that connects next finds the other's state
	case isLive && !own:
		live := presence.State{Birth: *other, Live: true}
		if d := self.Decide(presence.Report{States: []presence.State{live}}); d.Err != nil {
			b.yield(other, d)
			b.setDisplaced(ctx, d.Err, false)
			return nil
		}
	}

	if !retained || !own { // the node's last will is still retained if the Receiver subscribes before the birth arrives
		b.replaced.Signal()
	}
	return nil
}

// yield stops the Receiver and ends the session without a will. The next check stores the consequences.
func (b *Birth) yield(other *control.Birth, d presence.Decision) {
	b.contested.Store(true)
	if errors.Is(d.Err, presence.ErrNameInUse) {
		b.admission.inputsTakenBy(other)
	}
	b.admission.set(d.Err)

	select {
	case b.yielded <- d.Err:
	default:
	}
}

// Some brokers derive the client ID from the credentials. The publisher and the Receiver then disconnect each other,
// and every clean connection discards the inputs that are queued for the Receiver. Separate credentials for the
// Receiver solve that. Without them, the node detects the situation before it connects, opens no clean connection, and
// lets the two take turns.

const (
	// sharedIDTurn is how long each connection leaves the broker to the other. It is long enough to reset their
	// backoffs.
	sharedIDTurn = stableSessionAge + time.Second
	// sharedIDExpiry is the age of a session which proves that the Receiver no longer displaces it.
	sharedIDExpiry = time.Minute

	sharedIDMessage = "the broker gives all connections of one user the same client ID, " +
		"so shipping and receiving take turns; " +
		"give the node separate inbound credentials (--broker-in-user), or turn off use_username_as_clientid"
)

// sharesClientID reports whether the broker is known to give all of the node's connections one client ID. b may be nil.
func (b *Birth) sharesClientID() bool { return b != nil && b.sharedID.Load() }

// publisherOptions returns the options for a connection with the client ID of the relay's sessions.
func (b *Birth) publisherOptions() mqtt.Options {
	o := b.broker
	o.ClientID = strings.TrimSuffix(o.ClientID, "-look")
	return o
}

// checkSharedID sets sharedID if the broker maps the node's client IDs to one. It returns an error only if an outage
// has prevented the test.
func (b *Birth) checkSharedID(ctx context.Context) error {
	in, own := b.inbound, b.broker
	sameLogin := in != nil && own.HasLogin() && in.Username == own.Username && in.CertFile == own.CertFile
	if b.sharedID.Load() || !sameLogin {
		return nil
	}

	publisher := b.publisherOptions()
	if publisher.ClientID == own.ClientID {
		return nil
	}

	shared, err := mqtt.SharesClientID(ctx, own, publisher, true)
	if err != nil {
		if _, refused := errors.AsType[*mqtt.RefusedError](err); refused && !failsAnyConnection(err) {
			return nil // these client IDs may have no persistent session, so they are not the Receiver's
		}
		return err
	}

	b.sharedID.Store(shared)
	if shared {
		b.log.Warn(sharedIDMessage)
	}
	return nil
}
