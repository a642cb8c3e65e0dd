package relay

import (
	"cmp"
	"context"
	"errors"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

// birthAckTimeout is how long a new session waits for the broker to accept or reject the birth.
const birthAckTimeout = 10 * time.Second

// features lists the optional parts of MQTT that a broker refuses. The zero value is a broker that has them all.
type features struct{ noRetain, noWill bool }

// fallbacks is the order in which the relay tries to connect. MQTT 3.1.1 has no way to ask for a broker's features, and
// a broker refuses one by disconnecting.
var fallbacks = []features{{}, {noWill: true}, {noRetain: true}, {noRetain: true, noWill: true}}

// connect checks the node's state, dials, and announces the node before its first record. It admits the Receiver as
// soon as the check has passed.
func (b *Birth) connect(ctx context.Context, dial dialFunc) (Conn, error) {
	if b.sharedID.Load() && !retry.Sleep(ctx, sharedIDTurn) {
		return nil, context.Cause(ctx)
	}
	select {
	case <-b.yielded: //nolint:errcheck // left from the last session
	default:
	}

	err := b.checkState(ctx)
	b.markChecked()

	if err == nil && b.topicErr != nil {
		var conn Conn
		if conn, err = b.connectUnchecked(ctx, dial); conn != nil {
			b.admission.set(nil)
			b.setDisplaced(ctx, nil, false)
			return conn, nil
		}
	}
	if err == nil && len(b.yielded) > 0 { // the Receiver has seen an older database since the check
		err = <-b.yielded
	}

	b.asked.Clear() // the birth answers all earlier requests, including the probes of the check
	b.replaced.Clear()
	b.admission.set(err)
	if err != nil {
		return nil, err
	}

	last := b.features
	conn, err := b.negotiateStable(ctx, dial, last)
	if err != nil {
		b.features = last
		return nil, err
	}

	if b.features != last {
		b.warnFeatures()
	}
	if b.features.noRetain {
		conn = unretainedConn{conn}
	}
	return conn, nil
}

// negotiateStable negotiates, and does so again if the result is a fallback other than last. An outage that ends
// between two attempts looks like the refusal of a feature.
func (b *Birth) negotiateStable(ctx context.Context, dial dialFunc, last features) (Conn, error) {
	conn, err := b.negotiate(ctx, dial)
	for _, delay := range b.renegotiationDelays() {
		newFallback := b.features != (features{}) && b.features != last
		if err != nil || !newFallback {
			break
		}

		conn.Close()
		if delay > 0 && !retry.Sleep(ctx, delay) {
			return nil, context.Cause(ctx)
		}
		conn, err = b.negotiate(ctx, dial)
	}
	return conn, err
}

// renegotiationDelays returns the delay before each negotiation that must confirm a new fallback. After the loss of a
// server, the rest of a cluster closes connections for some seconds, which looks like a refusal.
func (b *Birth) renegotiationDelays() []time.Duration {
	if b.broker.Failover == nil {
		return []time.Duration{0}
	}
	return []time.Duration{time.Second, 2 * time.Second, 4 * time.Second}
}

// disconnected makes the Receiver's next connection wait for a new check, because another database may take over
// meanwhile.
func (b *Birth) disconnected() {
	if !isBlocked(b.admission.err()) {
		b.admission.set(errNotChecked)
	}
}

// connectUnchecked connects without the state topic. The check may have failed because of an outage, so it is repeated
// while the connection is open. If it passes now, connectUnchecked returns neither a connection nor an error.
func (b *Birth) connectUnchecked(ctx context.Context, dial dialFunc) (Conn, error) {
	b.will = nil
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}

	if err := b.checkState(ctx); err != nil || b.topicErr == nil {
		conn.Close()
		return nil, err
	}

	if retry.Closed(conn.Lost()) {
		err := cmp.Or(conn.Err(), errLost)
		conn.Close()
		return nil, err
	}

	if !b.warned {
		b.log.Warn("node state cannot be stored at the broker; "+
			"a second database with this node's name would not be detected",
			"topic", b.topic, "err", b.topicErr)
	}
	b.warned = true
	return conn, nil
}

// negotiate connects with the first of the fallbacks that the broker accepts. If it accepts none, negotiate returns the
// error of the first.
func (b *Birth) negotiate(ctx context.Context, dial dialFunc) (Conn, error) {
	var first error
	for _, f := range fallbacks {
		conn, err := b.attempt(ctx, dial, f)
		if err == nil {
			return conn, nil
		}

		_, refused := errors.AsType[*mqtt.RefusedError](err)
		turnedAway := refused || errors.Is(err, mqtt.ErrPeerClosed)
		if failsAnyConnection(err) || !turnedAway {
			return nil, err
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// attempt dials and publishes the birth. It fails if the connection ends before the birth is acknowledged.
func (b *Birth) attempt(ctx context.Context, dial dialFunc, f features) (Conn, error) {
	stored, err := b.box.Standing(ctx)
	if err != nil {
		return nil, err
	}

	b.features = f
	b.will = nil
	if !f.noWill {
		b.will = &mqtt.Will{Topic: b.topic, Payload: b.state(stored, false).Append(nil), Retain: !f.noRetain}
	}
	conn, err := dial(ctx)
	if err != nil {
		return nil, err
	}

	if err := b.announceOnline(ctx, conn); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// announceOnline publishes the birth and waits for its PUBACK, at most for birthAckTimeout.
func (b *Birth) announceOnline(ctx context.Context, conn Conn) error {
	d, err := b.publishState(ctx, conn, true)
	if d == nil { // without an error, the database has yielded, which ends the session
		return err
	}

	limit := time.NewTimer(birthAckTimeout)
	defer limit.Stop()

	select {
	case <-d.Done():
		return d.Error()
	case <-limit.C: // the session's own timeouts decide whether the link works
	case <-ctx.Done(): // the session announces the node as offline
	}
	return nil
}

func (b *Birth) warnFeatures() {
	if b.features.noRetain {
		b.log.Warn("the broker refuses retained messages; " +
			"the node state and agents' messages are published without the retain flag, " +
			"and a rollback of the database may go undetected")
	}
	if b.features.noWill {
		b.log.Warn("the broker refuses wills; folds are not told when this node loses its connection")
	}
}

// unretainedConn publishes without the retain flag, for a broker that would disconnect otherwise.
type unretainedConn struct{ Conn }

func (c unretainedConn) Publish(topic string, _ bool, payload []byte) mqtt.Delivery {
	return c.Conn.Publish(topic, false, payload)
}
