package mqtt

import (
	"cmp"
	"log/slog"
	"time"

	"postrider/internal/test/testkit"
)

// WithTestTimeouts makes every unset timeout longer than a test waits. Options from FakeNetwork are returned unchanged,
// because they run on the fake clock.
func WithTestTimeouts(o Options) Options {
	if o.hooks != nil {
		return o
	}
	const long = 2 * testkit.Timeout
	for _, d := range []*time.Duration{&o.ConnectTimeout, &o.KeepAlive, &o.PingTimeout, &o.WriteTimeout} {
		*d = cmp.Or(*d, long)
	}
	o.SubscribeRate = cmp.Or(o.SubscribeRate, 1000)
	o.hooks = &testHooks{closeTimeout: long}
	return o
}

// OrderedFailover returns a Failover that tries the addresses in the order of the list.
func OrderedFailover(list string, log *slog.Logger) *Failover {
	f := NewFailover(list, log)
	f.addresses, _ = ParseBrokers(list)
	return f
}

// Limits returns the limits now in effect.
func (s *session) Limits() Limits { return s.conn.limits() }
