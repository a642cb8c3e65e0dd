package mqtt

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// Subscription configures a Subscriber.
type Subscription struct {
	// Filters are the topic filters to subscribe to at QoS 1. At least one is required.
	Filters []string
	// QoS0Filters are additional filters for messages that are useless if delivered late. They use QoS 0, so the broker does
	// not queue their messages while the client is offline, which leaves the session's capacity to the other messages. They
	// are subscribed on every connection, regardless of Resume, so their retained messages arrive each time. Subscribe does
	// not wait for their SUBACK, and a refusal is not an error.
	QoS0Filters []string
	// Resume asserts that the broker's session, if it still exists, was created with exactly these filters. Subscribe then
	// does not subscribe again, which would make the broker resend all retained messages. Without Resume, Subscribe always
	// subscribes. That is the safe choice for a process's first connection, because the filters may have changed since the
	// session was created. Filters that are no longer listed stay in the broker's session until Unsubscribe removes them.
	Resume bool
	// BeforeConnect, if not nil, is called after the network connection opens and before the CONNECT is sent. If it returns
	// an error, Subscribe fails. It is not called if the network connection cannot be opened.
	//
	// A broker that has no session creates an empty one on CONNECT, and reports it as present on the next connection. The
	// caller must therefore clear its Resume flag here, including any copy on disk, until Subscriber.Confirmed reports true.
	// The previous value remains valid only if Subscribe fails with a *RefusedError.
	BeforeConnect func(ctx context.Context) error
	// Buffer is the number of messages that can wait for the consumer before reading from the network pauses; default 1024.
	Buffer int
}

// Message is a received message.
type Message struct {
	Topic     string
	Payload   []byte // the consumer may keep it
	Retained  bool   // a retained message, sent because of a new subscription
	Duplicate bool   // the broker has already sent this message to this session
	// Ack acknowledges the message. Until then the broker keeps the message and resends it on the next connection. Ack does
	// not block and may be called from any goroutine, more than once. It does nothing after the connection is lost.
	// Acknowledge messages in arrival order, after committing them.
	Ack func()
}

// Subscriber receives messages on one connection with a persistent session. The broker queues messages that arrive while
// the subscriber is offline, up to its own limits; many brokers drop the excess.
type Subscriber struct {
	*session
	c         chan Message
	full      chan struct{} // closed the first time the buffer is full
	once      sync.Once
	confirmed atomic.Bool
}

// Subscribe connects and subscribes at QoS 1, allowing Options.ConnectTimeout for each of the two steps. It returns the
// errors of Dial or a *SubscribeError.
//
// Messages that the broker had queued may fill the buffer before the SUBACK arrives. In that case Subscribe returns early.
// If the broker then refuses the subscription, the connection ends and Err reports the refusal.
//
// The client ID identifies the persistent session. No Client may use the same ID.
func Subscribe(ctx context.Context, o Options, sub Subscription) (*Subscriber, error) {
	if o.ClientID == "" || len(sub.Filters) == 0 {
		return nil, errors.New("a subscriber requires a client ID and at least one filter")
	}
	size := sub.Buffer
	if size <= 0 {
		size = 1024
	}
	s := &Subscriber{c: make(chan Message, size), full: make(chan struct{})}
	session, err := dial(ctx, o, false, sub.BeforeConnect, s.deliver)
	if err != nil {
		return nil, err
	}
	s.session = session
	if len(sub.QoS0Filters) > 0 {
		defer func() {
			if err == nil {
				session.paho.SubscribeMultiple(qos(0, sub.QoS0Filters), nil)
			}
		}()
	}
	if sub.Resume && session.present {
		s.confirmed.Store(true)
		return s, nil
	}
	token := session.paho.SubscribeMultiple(qos(1, sub.Filters), nil).(*paho.SubscribeToken)
	granted := make(chan error, 1)
	session.conn.tasks.Go(func() {
		err := session.awaitSuback(token)
		s.confirmed.Store(err == nil)
		granted <- err
	})
	limit, cancel := context.WithTimeoutCause(ctx, o.withDefaults().ConnectTimeout, fmt.Errorf("%w: no SUBACK", ErrTimeout))
	defer cancel()
	select {
	case err = <-granted:
	case <-s.full: // the messages ahead of the SUBACK must be consumed first
		return s, nil
	case <-limit.Done():
		err = context.Cause(limit)
	}
	if err != nil {
		s.Kill()
		return nil, fmt.Errorf("subscribe at %s: %w", session.host, err)
	}
	return s, nil
}

// Unsubscribe removes filters from the broker's session and waits for the UNSUBACK. The caller must keep reading from C
// meanwhile, because the UNSUBACK arrives after any queued messages. If the connection ends or ctx is done first,
// Unsubscribe returns an error, and the filters may or may not have been removed.
func (s *Subscriber) Unsubscribe(ctx context.Context, filters ...string) error {
	if len(filters) == 0 {
		return nil
	}
	token := s.paho.Unsubscribe(filters...)
	select {
	case <-token.Done():
	case <-s.lost:
		return fmt.Errorf("unsubscribe at %s: %w", s.host, s.Err())
	case <-ctx.Done():
		return fmt.Errorf("unsubscribe at %s: %w", s.host, context.Cause(ctx))
	}
	err := token.Error()
	if reason := s.Err(); err != nil && reason != nil {
		err = reason
	}
	if err != nil {
		return fmt.Errorf("unsubscribe at %s: %w", s.host, err)
	}
	return nil
}

func qos(level byte, filters []string) map[string]byte {
	levels := make(map[string]byte, len(filters))
	for _, f := range filters {
		levels[f] = level
	}
	return levels
}

// PublishQoS0 publishes a message once at QoS 0, with no confirmation that it arrives. A persistent session must not
// publish messages that have a packet ID, because brokers mistake them for acknowledgements of other messages.
func (s *Subscriber) PublishQoS0(topic string, payload []byte) error {
	if err := s.conn.admit(); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	s.paho.Publish(topic, 0, false, payload)
	return nil
}

// awaitSuback waits for the SUBACK and ends the connection unless every filter is granted at QoS 1.
func (s *session) awaitSuback(token *paho.SubscribeToken) error {
	select {
	case <-token.Done():
	case <-s.lost:
		return s.Err()
	}
	err := token.Error()
	if err == nil {
		for filter, code := range token.Result() {
			if code != 1 {
				err = &SubscribeError{Filter: filter, Code: code}
			}
		}
	} else {
		err = fmt.Errorf("subscribe: %w", err)
	}
	if err != nil {
		s.conn.end(err, true)
		return s.Err()
	}
	return nil
}

// C returns the channel that delivers messages in arrival order. It is never closed, so select on Lost as well. Messages
// left in it after the connection is lost may be processed, but can no longer be acknowledged, so the broker resends them.
func (s *Subscriber) C() <-chan Message { return s.c }

// SessionPresent reports whether the broker had a stored session. If not, this subscriber has missed any messages that
// were published while it was offline.
func (s *Subscriber) SessionPresent() bool { return s.present }

// Confirmed reports whether the broker's session is known to have all the filters, because the SUBACK arrived or the
// session was resumed. Only then may the next Subscription set Resume, and not if another Subscribe has failed since; see
// Subscription.BeforeConnect.
func (s *Subscriber) Confirmed() bool { return s.confirmed.Load() }

// deliver passes a message to the consumer. It runs on paho's goroutine, so it only sends on the channel.
func (s *Subscriber) deliver(session *session, m paho.Message) {
	msg := Message{Topic: m.Topic(), Payload: m.Payload(), Retained: m.Retained(), Duplicate: m.Duplicate(), Ack: func() {}}
	if m.Qos() == 1 {
		msg.Ack = acknowledge(session.conn, m.MessageID())
	}
	select {
	case s.c <- msg:
		return
	default:
		s.once.Do(func() { close(s.full) })
	}
	select {
	case s.c <- msg:
	case <-session.lost:
	}
}

// acknowledge returns a function that writes the PUBACK directly, because paho's Ack waits for two of paho's goroutines.
// The function sends the PUBACK only once: the broker reuses the packet ID, so a second would acknowledge another message.
func acknowledge(c *conn, id uint16) func() {
	var acked atomic.Bool
	return func() {
		if acked.CompareAndSwap(false, true) {
			_, _ = c.Write([]byte{packetPuback << 4, 2, byte(id >> 8), byte(id)})
		}
	}
}
