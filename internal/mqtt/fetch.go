package mqtt

import (
	"context"
	"fmt"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"

	"postrider/internal/retry"
)

// FetchRetained subscribes to exact topics at QoS 0 for the duration d, so that their retained messages arrive on C. Some
// brokers send none to a filter with a wildcard. The caller must keep reading from C meanwhile.
func (s *Subscriber) FetchRetained(ctx context.Context, d time.Duration, topics ...string) error {
	if err := s.request(ctx, s.subscribeRequests(0, topics), func(paho.Token) error { return nil }); err != nil {
		return fmt.Errorf("subscribe at %s: %w", s.host, err)
	}
	if !retry.Sleep(ctx, d) {
		return context.Cause(ctx)
	}
	return s.Unsubscribe(ctx, topics...)
}
