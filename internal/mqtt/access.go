package mqtt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"
)

// Access is the result of testing a topic.
type Access int

// The results of an access test.
const (
	AccessAllowed   Access = iota
	AccessUnknown          // the message did not come back, and the broker does not say whether it was accepted
	PublishDenied          // the broker refused the message, or disconnected because of it
	SubscribeDenied        // the broker refused the filter, or disconnected because of it
	DeliveryDenied         // the broker accepted the message and the filter, but did not deliver the message
)

const (
	// echoInterval is the time between the copies of a test message. If the first does not come back, the tester asks the
	// broker whether it accepts the message.
	echoInterval = 300 * time.Millisecond
	// echoTimeout is how long a test waits for a message that the broker has not refused.
	echoTimeout = 3 * time.Second
)

// AccessTester finds out which topics a broker allows for a set of credentials. MQTT 3.1.1 acknowledges a denied message
// like any other, so the tester uses MQTT 5 if the broker supports it. It uses a clean session, and no will.
//
// An AccessTester is not safe for concurrent use.
type AccessTester struct {
	o       Options
	version byte
	conn    *accessConn // nil until the first test, and after a disconnect
}

// NewAccessTester returns a tester for one address. It connects on first use. Close it afterwards.
func NewAccessTester(o Options) *AccessTester { return &AccessTester{o: o, version: version5} }

// Close disconnects.
func (t *AccessTester) Close() {
	if t.conn != nil {
		t.conn.close()
		t.conn = nil
	}
}

// Publish tests whether the broker accepts messages on a topic.
//
// With MQTT 5, it sends the message at QoS 2 and never releases it, so a broker that waits for the PUBREL, such as
// Mosquitto, delivers it to nobody. Other brokers deliver it to the topic's subscribers.
func (t *AccessTester) Publish(ctx context.Context, topic string, payload []byte) (Access, error) {
	if err := t.connect(ctx); err != nil {
		return AccessUnknown, err
	}
	if t.version == version5 {
		return t.askBroker(ctx, topic, payload)
	}
	access, err := t.Receive(ctx, topic, topic, payload)
	// The right to read is not under test. Without it, only a disconnect shows that the message was denied.
	if access == SubscribeDenied && err == nil {
		if access, err = t.askBroker(ctx, topic, payload); access == AccessAllowed {
			return t.failed(AccessUnknown, nil)
		}
	}
	return access, err
}

// Receive tests whether a message published on topic comes back through filter. The message is sent at QoS 0, so that
// the broker does not queue it for offline subscribers.
func (t *AccessTester) Receive(ctx context.Context, filter, topic string, payload []byte) (Access, error) {
	if err := t.connect(ctx); err != nil {
		return AccessUnknown, err
	}
	granted, err := t.conn.subscribe(ctx, filter)
	if err != nil || !granted {
		return t.failed(SubscribeDenied, err)
	}

	arrived := false
	t.conn.onMessage = func(gotTopic string, got []byte) { arrived = arrived || gotTopic == topic && bytes.Equal(got, payload) }
	// The message is repeated, because a subscription may take effect after its SUBACK.
	echo := func(wait time.Duration) (err error) {
		for wait += 4 * t.conn.roundTrip; wait > 0 && err == nil && !arrived; wait -= echoInterval {
			if _, err = t.conn.publish(ctx, topic, payload, 0); err == nil {
				err = t.conn.await(ctx, min(wait, echoInterval), func(accessPacket) bool { return arrived })
			}
			if errors.Is(err, ErrTimeout) {
				err = nil
			}
		}
		return err
	}

	err = echo(echoInterval)
	missing := AccessUnknown
	if err == nil && !arrived && t.version == version5 {
		var accepted bool
		if accepted, err = t.conn.publish(ctx, topic, payload, t.conn.maxQoS); err == nil && !accepted {
			return t.failed(PublishDenied, nil)
		}
		missing = DeliveryDenied
	}
	if err == nil {
		err = echo(echoTimeout)
	}

	switch {
	case err != nil:
		return t.failed(PublishDenied, err)
	case arrived:
		return AccessAllowed, nil
	}
	return missing, nil
}

// askBroker publishes a message and interprets the acknowledgement.
func (t *AccessTester) askBroker(ctx context.Context, topic string, payload []byte) (Access, error) {
	if err := t.connect(ctx); err != nil {
		return AccessUnknown, err
	}
	accepted, err := t.conn.publish(ctx, topic, payload, t.conn.maxQoS)
	if err != nil || !accepted {
		return t.failed(PublishDenied, err)
	}
	return AccessAllowed, nil
}

// failed returns denial if the broker refused a request (err is nil) or closed the connection, and otherwise err. It also
// disconnects, because a broker may do so just after a refusal, which would look like a denial of the next request.
func (t *AccessTester) failed(denial Access, err error) (Access, error) {
	t.Close()
	if err == nil || errors.Is(err, ErrPeerClosed) {
		return denial, nil
	}
	return AccessUnknown, err
}

// connect makes sure that there is a connection with room for another unreleased message.
func (t *AccessTester) connect(ctx context.Context) error {
	if t.conn != nil && t.conn.quota > 0 {
		return nil
	}
	t.Close()
	o := t.o
	u, err := o.prepare()
	if err != nil {
		return err
	}
	t.conn, err = dialAccess(ctx, u, o.withDefaults(), t.version)
	if err != nil && t.version == version5 { // brokers refuse an unknown version in different ways
		t.version = version311
		t.conn, err = dialAccess(ctx, u, o.withDefaults(), t.version)
	}
	if err != nil {
		return fmt.Errorf("connect to %s: %w", u.Host, err)
	}
	return nil
}
