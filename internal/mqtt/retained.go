package mqtt

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// ErrNotDelivered: the broker took a message and did not hand it to the subscriber of its topic: most give no other sign that a
// topic is forbidden.
var ErrNotDelivered = errors.New("broker does not pass on what is published")

// probe begins the messages by which Retained finds out that nothing is retained. They are not retained themselves; all others
// who subscribe to the topic get them too.
const probe = `{"probe":`

// Retained reads what a broker retains on a topic; nil: nothing. That takes a connection of its own, and no time-out tells
// that there is nothing: messages of one topic keep their order, so what is retained comes before what is published
// after the subscription. Options.Will is left out. Errors are those of Dial, ErrNotDelivered, and *SubscribeError.
func Retained(ctx context.Context, o Options, topic string) (payload []byte, err error) {
	o.Will = nil
	received := make(chan []byte, 16)
	s, err := dial(ctx, o, true, nil, func(s *session, m paho.Message) {
		select {
		case received <- m.Payload():
		case <-s.lost:
		}
	})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	timeout := o.withDefaults().ConnectTimeout
	limit, cancel := context.WithTimeoutCause(ctx, 3*timeout, ErrTimeout) // for SUBACK, PUBACK and the message
	defer cancel()
	fail := func(err error) ([]byte, error) { return nil, fmt.Errorf("read %s at %s: %w", topic, s.host, err) }
	token := s.paho.Subscribe(topic, 0, nil).(*paho.SubscribeToken) // at QoS 0 the broker needs no packet ids
	ownProbe := []byte(probe + `"` + rand.Text() + `"}`)
	var sent Delivery
	granted, acked, echoTimeout := token.Done(), (<-chan struct{})(nil), (<-chan time.Time)(nil)
	for {
		select {
		case <-granted:
			if s.Err() != nil {
				return fail(s.Err())
			}
			if err := token.Error(); err != nil {
				return fail(err)
			}
			if code := token.Result()[topic]; code > 2 {
				return fail(&SubscribeError{Filter: topic, Code: code})
			}
			sent = (&Client{s}).Publish(topic, false, ownProbe)
			granted, acked = nil, sent.Done()
		case <-acked:
			if err := sent.Error(); err != nil {
				return fail(err)
			}
			acked, echoTimeout = nil, time.After(timeout)
		case m := <-received:
			switch {
			case bytes.Equal(m, ownProbe):
				return payload, nil
			case !bytes.HasPrefix(m, []byte(probe)):
				payload = m // the newest counts; somebody may publish at this very moment
			}
		case <-echoTimeout:
			if len(received) == 0 {
				return fail(ErrNotDelivered)
			}
			echoTimeout = time.After(timeout) // it was this side that was slow
		case <-s.lost:
			return fail(s.Err())
		case <-limit.Done():
			return fail(context.Cause(limit))
		}
	}
}
