package mqtt

import (
	"context"
	"time"

	"postrider/internal/retry"
)

// FetchRetained subscribes to exact topics at QoS 0 for the duration d, so that their retained messages arrive on C. Some
// brokers send none to a filter with a wildcard. The caller must keep reading from C meanwhile.
func (s *Subscriber) FetchRetained(ctx context.Context, d time.Duration, topics ...string) error {
	s.paho.SubscribeMultiple(qos(0, topics), nil)
	if !retry.Sleep(ctx, d) {
		return context.Cause(ctx)
	}
	return s.Unsubscribe(ctx, topics...)
}
