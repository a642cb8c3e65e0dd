package mqtt

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

const (
	maxFilters = 8        // per SUBSCRIBE or UNSUBSCRIBE; AWS IoT Core closes the connection if there are more
	busyBytes  = 16 << 10 // a reply is not overdue while this much other data arrives per timeout
)

// requestQuota limits the SUBSCRIBE and UNSUBSCRIBE requests of a connection to Options.SubscribeRate per second.
type requestQuota struct {
	turn      chan struct{} // held while requests are in flight; guards the other fields
	used      int           // requests since the last pause
	lastReply time.Time
}

// subscribe subscribes to all filters. It returns an error unless every QoS 1 filter is granted at QoS 1.
func (s *Subscriber) subscribe(ctx context.Context) error {
	qos1, qos0, either := s.sub.Filters, s.sub.QoS0Filters, s.sub.Either
	codes := map[string]byte{}
	refused := func(filter string) bool {
		code, sent := codes[filter]
		return sent && (code > 2 || code != 1 && slices.Contains(qos1, filter))
	}
	waived := func(filter string) bool {
		return slices.Contains(either[0], filter) && !slices.ContainsFunc(either[1], refused) ||
			slices.Contains(either[1], filter) && !slices.ContainsFunc(either[0], refused)
	}
	err := s.request(ctx, append(s.subscribeRequests(1, qos1), s.subscribeRequests(0, qos0)...), func(t paho.Token) error {
		maps.Copy(codes, t.(*paho.SubscribeToken).Result())
		for _, filter := range qos1 {
			if refused(filter) && !waived(filter) {
				return &SubscribeError{Filter: filter, Code: codes[filter]}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	s.answered.Do(func() {
		for _, filter := range qos0 {
			if refused(filter) && !waived(filter) {
				s.refused = append(s.refused, &SubscribeError{Filter: filter, Code: codes[filter]})
			}
		}
		close(s.subscribed)
	})
	return nil
}

func (s *Subscriber) subscribeRequests(qos byte, filters []string) (requests []func() paho.Token) {
	for chunk := range slices.Chunk(filters, maxFilters) {
		wanted := map[string]byte{}
		for _, f := range chunk {
			wanted[f] = qos
		}
		requests = append(requests, func() paho.Token { return s.paho.SubscribeMultiple(wanted, nil) })
	}
	return requests
}

// Unsubscribe removes filters from the broker's session and waits for the UNSUBACKs. The caller must keep reading from C
// meanwhile, because an UNSUBACK arrives after any queued messages. If the connection ends or ctx is done first,
// Unsubscribe returns an error, and the filters may or may not have been removed.
func (s *Subscriber) Unsubscribe(ctx context.Context, filters ...string) error {
	var requests []func() paho.Token
	for chunk := range slices.Chunk(filters, maxFilters) {
		requests = append(requests, func() paho.Token { return s.paho.Unsubscribe(chunk...) })
	}
	if err := s.request(ctx, requests, func(paho.Token) error { return nil }); err != nil {
		return fmt.Errorf("unsubscribe at %s: %w", s.host, err)
	}
	return nil
}

// request sends requests as fast as the quota allows, and passes each reply to check. A pause starts at the last reply, so
// that network delays cannot bring two groups of requests closer together.
func (s *Subscriber) request(ctx context.Context, requests []func() paho.Token, check func(paho.Token) error) error {
	q, rate := &s.quota, s.conn.o.SubscribeRate
	select {
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for len(requests) > 0 {
		if q.used == rate {
			select {
			case <-time.After(time.Until(q.lastReply.Add(time.Second))):
				q.used = 0
			case <-s.lost:
				return s.Err()
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		var tokens []paho.Token
		for ; len(requests) > 0 && q.used < rate && s.Err() == nil; requests = requests[1:] {
			tokens = append(tokens, s.submit(requests[0]))
			q.used++
		}
		if len(tokens) == 0 {
			return s.Err()
		}
		for _, t := range tokens {
			err := s.awaitReply(ctx, t)
			if q.lastReply = time.Now(); err == nil {
				err = check(t)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitReply waits for a SUBACK or UNSUBACK. The reply may be queued behind messages, so the timeout starts again while
// the link or the consumer is busy.
func (s *Subscriber) awaitReply(ctx context.Context, t paho.Token) error {
	limit := max(s.conn.o.ConnectTimeout, s.conn.replyTimeout())
	for {
		received, blocked := s.conn.received.Load(), s.blocked.Load()
		select {
		case <-t.Done():
			if reason := s.Err(); t.Error() != nil && reason != nil {
				return reason
			}
			return t.Error()
		case <-s.lost:
			return s.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(limit):
		}
		if s.conn.received.Load()-received < busyBytes && !blocked && !s.blocked.Load() {
			return fmt.Errorf("%w: no SUBACK or UNSUBACK for %s", ErrTimeout, limit.Round(time.Millisecond))
		}
	}
}
