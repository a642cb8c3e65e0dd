package mqtt

import (
	"context"
	"fmt"
	"sync"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// Observer is a Client that also receives the messages of a few topics, at QoS 0. It is meant for short connections.
type Observer struct {
	*Client
	timeout time.Duration
	topics  sync.Map // set of the subscribed topics
	c       chan Message
}

// Observe connects like Dial, but ignores Options.Will.
func Observe(ctx context.Context, o Options) (*Observer, error) {
	o.Will = nil
	v := &Observer{timeout: o.withDefaults().ConnectTimeout, c: make(chan Message, 64)}
	s, err := dial(ctx, o, true, nil, v.deliver)
	if err != nil {
		return nil, err
	}
	v.Client = &Client{session: s}
	return v, nil
}

// deliver ignores other topics. They come from a session that Options.KeepSession has resumed, and stay unacknowledged.
func (v *Observer) deliver(s *session, m Message) {
	if _, ok := v.topics.Load(m.Topic); !ok {
		return
	}
	m.Ack = func() {}
	select {
	case v.c <- m:
	case <-s.lost:
	}
}

// Subscribe subscribes to a topic without wildcards and waits for the SUBACK. A refusal is a *SubscribeError, and leaves the
// connection open. Some brokers start to deliver only some time after the SUBACK.
func (v *Observer) Subscribe(ctx context.Context, topic string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, v.timeout, fmt.Errorf("%w: no SUBACK", ErrTimeout))
	defer cancel()
	v.topics.Store(topic, nil)
	token := v.paho.Subscribe(topic, 0, nil).(*paho.SubscribeToken) // at QoS 0 the broker uses no packet IDs
	select {
	case <-token.Done():
	case <-v.lost:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := v.Err(); err != nil {
		return err
	}
	if err := token.Error(); err != nil {
		return fmt.Errorf("%w: %w", ErrPeerClosed, err) // paho fails its tokens before it reports why the connection ended
	}
	if code := token.Result()[topic]; code > 2 {
		return &SubscribeError{Filter: topic, Code: code}
	}
	return nil
}

// C returns the channel that delivers messages in arrival order. It is never closed, so select on Lost as well.
func (v *Observer) C() <-chan Message { return v.c }

// takeoverTimeout is how long SharesClientID waits for the broker to close the first connection.
const takeoverTimeout = time.Second

// SharesClientID reports whether the broker gives the connections a and b the same client ID although they request different
// ones, as Mosquitto does with use_username_as_clientid. It opens both and watches whether the second displaces the first.
//
// Both connections keep the broker's session, because a clean one would discard the messages that are queued in it. They may
// therefore leave empty sessions, which the next clean connection with the same ID removes.
//
// With onlyIfStored, SharesClientID returns false at once if a finds no stored session, since no message is at risk then.
func SharesClientID(ctx context.Context, a, b Options, onlyIfStored bool) (bool, error) {
	a.KeepSession, b.KeepSession = true, true
	first, err := Observe(ctx, a)
	if err != nil {
		return false, err
	}
	defer first.Close()
	if onlyIfStored && !first.present {
		return false, nil
	}
	second, err := Observe(ctx, b)
	if err != nil {
		return false, err
	}
	defer second.Close()
	limit := time.NewTimer(takeoverTimeout)
	defer limit.Stop()
	select {
	case <-first.Lost():
		// A link that was cut also ends the first connection, but only a shared ID hands its session to the second.
		return second.present, second.Err()
	case <-limit.C:
		return false, second.Err()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
}
