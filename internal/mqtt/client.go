package mqtt

import (
	"context"
	"fmt"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// Client publishes on one connection with a clean session. Its methods may be called from any goroutine.
type Client struct{ *session }

// Dial connects and waits for the CONNACK, until it times out (see Options.ConnectTimeout) or ctx is done. Invalid options
// return the same errors as Options.Check. Connection errors wrap ErrUnreachable, ErrTimeout, ErrPeerClosed, ErrProtocol, a
// *RefusedError or the cause of ctx. With several addresses, Dial tries each once; see FirstWorking.
func Dial(ctx context.Context, o Options) (*Client, error) {
	return FirstWorking(ctx, o, func(o Options) (*Client, error) {
		s, err := dial(ctx, o, true, func(*session, Message) {})
		if err != nil {
			return nil, err
		}
		return &Client{s}, nil
	})
}

// Delivery tracks the outcome of one published message.
type Delivery interface {
	// Done returns a channel that is closed when the message has been acknowledged or has failed.
	Done() <-chan struct{}
	// Error returns ErrInFlight before Done is closed, and nil only if the PUBACK arrived on the connection that sent the
	// message. Otherwise it wraps ErrNoPacketID or the error from Client.Err. After a connection error the broker may or
	// may not have the message.
	Error() error
}

// Publish sends a message at QoS 1 without waiting for its PUBACK. It blocks while the connection's Limits are reached, or
// more than 256 KiB are waiting to be written to the network. It returns when the connection ends.
//
// The payload is not copied and must not be modified until the Delivery is done. The caller must limit the number of
// messages in flight; the 65,536th fails with ErrNoPacketID. Only the length of the topic is validated.
func (c *Client) Publish(topic string, retain bool, payload []byte) Delivery {
	if topic == "" || len(topic) > maxString {
		return failedDelivery{fmt.Errorf("publish: topic must be 1 to %d bytes, got %d", maxString, len(topic))}
	}
	if len(topic)+len(payload) > maxPacket {
		return failedDelivery{fmt.Errorf("publish: payload of %d bytes exceeds the maximum MQTT packet size", len(payload))}
	}
	size := publishSize(topic, payload)
	err := c.conn.reserve(size)
	if err == nil {
		err = c.conn.admit()
	}
	if err != nil {
		if reason := c.Err(); reason != nil {
			err = reason
		}
		return failedDelivery{fmt.Errorf("publish: %w", err)}
	}
	d := &delivery{c.session, c.submit(func() paho.Token { return c.paho.Publish(topic, 1, retain, payload) })}
	if err := d.token.Error(); err != nil {
		c.conn.cancelAdmit(size)
	}
	return d
}

// maxPacket is MQTT's largest remaining length, minus the topic length field and the packet ID.
const maxPacket = 268_435_455 - 4

type delivery struct {
	s     *session
	token paho.Token
}

func (d *delivery) Done() <-chan struct{} { return d.token.Done() }

func (d *delivery) Error() error {
	select {
	case <-d.token.Done():
	default:
		return ErrInFlight
	}
	err := d.token.Error()
	switch {
	case err == nil:
		return nil
	case err.Error() == "no message IDs available": // paho has no sentinel for this error (TestTooManyInFlight)
		return fmt.Errorf("publish: %w", ErrNoPacketID)
	}
	// When paho itself drops the connection, it fails the tokens before it reports the reason. Wait for the reason.
	reason := time.NewTimer(pahoStopTimeout)
	defer reason.Stop()
	select {
	case <-d.s.lost:
		return fmt.Errorf("publish: %w", d.s.Err())
	case <-reason.C:
		return fmt.Errorf("publish: %w: %w", ErrTimeout, err)
	}
}

type failedDelivery struct{ err error }

func (f failedDelivery) Error() error        { return f.err }
func (failedDelivery) Done() <-chan struct{} { return closedChan }

var closedChan = func() chan struct{} { c := make(chan struct{}); close(c); return c }()
