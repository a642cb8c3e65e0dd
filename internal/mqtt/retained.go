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

// ErrNotDelivered means that the broker acknowledged a message but did not deliver it to a subscriber of its topic. Most
// brokers give no other sign that access to a topic is denied.
var ErrNotDelivered = errors.New("broker acknowledged a message but did not deliver it")

// probe is the prefix of the messages that Retained publishes to detect that nothing is retained. Probes are not retained,
// but every other subscriber of the topic also receives them.
const probe = `{"probe":`

// Retained returns the payload of the retained message on a topic, or nil if there is none. It opens its own connection and
// ignores Options.Will.
//
// Retained does not rely on a timeout to conclude that nothing is retained. It subscribes and then publishes a probe.
// Messages on one topic stay in order, so a retained message arrives before the probe.
//
// It returns the errors of Dial, ErrNotDelivered, or a *SubscribeError.
func Retained(ctx context.Context, o Options, topic string) (payload []byte, err error) {
	o.Will = nil
	received := make(chan []byte, 16)
	s, err := dial(ctx, o, true, nil, func(s *session, m Message) {
		select {
		case received <- m.Payload:
		case <-s.lost:
		}
	})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	timeout := s.ReplyTimeout()
	limit, cancel := context.WithTimeoutCause(ctx, 3*timeout, ErrTimeout) // for the SUBACK, the PUBACK and the probe's arrival
	defer cancel()
	fail := func(err error) ([]byte, error) { return nil, fmt.Errorf("read %s at %s: %w", topic, s.host, err) }
	token := s.paho.Subscribe(topic, 0, nil).(*paho.SubscribeToken) // at QoS 0 the broker uses no packet IDs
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
				payload = m // keep the newest, because another client may be publishing right now
			}
		case <-echoTimeout:
			if len(received) == 0 {
				return fail(ErrNotDelivered)
			}
			echoTimeout = time.After(timeout) // messages are waiting unread, so the delay was local
		case <-s.lost:
			return fail(s.Err())
		case <-limit.Done():
			return fail(context.Cause(limit))
		}
	}
}
