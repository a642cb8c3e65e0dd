package mqtt

import (
	"context"
	"fmt"
	"sync"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

// Observer is a Client that also receives the messages of a few topics, at QoS 0.
type Observer struct {
	*Client
	timeout time.Duration
	topics  sync.Map // set of the subscribed topics
	c       chan Message
}

// Observe connects like Dial, but ignores Options.Will.
func Observe(ctx context.Context, o Options) (*Observer, error) { return ObserveWithWill(ctx, o, nil) }

// ObserveWithWill is Observe for a connection that has a will.
func ObserveWithWill(ctx context.Context, o Options, will *Will) (*Observer, error) {
	o.Will = will
	return FirstWorking(ctx, o, func(o Options) (*Observer, error) { return observe(ctx, o) })
}

func observe(ctx context.Context, o Options) (*Observer, error) {
	v := &Observer{timeout: o.withDefaults().ConnectTimeout, c: make(chan Message, 64)}
	s, err := dial(ctx, o, true, v.deliver)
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
	// At QoS 0 the broker uses no packet IDs.
	token := v.submit(func() paho.Token { return v.paho.Subscribe(topic, 0, nil) }).(*paho.SubscribeToken)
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
