package relay

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
)

// A broker can change its role: the only broker of a gateway becomes its device broker, or the reverse. The node then
// has a former session there, under the client ID of the other role, with the rules' filters and their queued inputs.
// The receiver that now uses the broker subscribes first, so that no input is lost. Then it empties the former session,
// before it takes the newer inputs of its own.

// drainedAfter is how long a former session must deliver nothing. MQTT has no other sign that a queue is empty.
const drainedAfter = time.Second

// formerSession is a persistent session that no receiver uses any longer.
type formerSession struct {
	key, clientID string
	filters       []string
}

// formerSessions lists the sessions at the receiver's broker that still have filters of rules.
func (v *Receiver) formerSessions(ctx context.Context) (list []formerSession, err error) {
	all, defaultID, err := v.box.Subscriptions(ctx)
	for key, filters := range all {
		host, name, device := parseSessionKey(key)
		if device == v.forDevices || !v.stored.isAt(host) || v.other != nil && slices.Contains(v.other.stored.keys, key) {
			continue
		}

		s := formerSession{key: key, clientID: name}
		if !device {
			if name != "" && name != v.other.o.Session {
				continue // that client ID may belong to another node by now
			}
			s.clientID = cmp.Or(name, defaultID) + "-in"
		}

		s.filters = slices.DeleteFunc(filters, func(f string) bool { return strings.HasPrefix(f, v.ingress.Topics.Base()) })
		if len(s.filters) > 0 && s.clientID != v.broker.ClientID {
			list = append(list, s)
		}
	}
	return list, err
}

// drainFormerSessions empties the former sessions while conn, the receiver's own connection, waits. A session that cannot
// be emptied is tried again with the next connection.
func (v *Receiver) drainFormerSessions(ctx context.Context, conn *mqtt.Subscriber, list []formerSession) error {
	if len(list) == 0 {
		return nil
	}

	v.health.loop.Suspend()
	defer v.health.loop.Beat()

	for _, s := range list {
		if err := v.drainSession(ctx, s); err == nil {
			v.log.Info("moved the subscriptions of a former session", "client_id", s.clientID, "filters", len(s.filters))
		} else if ctx.Err() == nil {
			v.log.Warn("cannot take the inputs that are queued in a former session", "client_id", s.clientID, "err", err)
		}
	}

	// If the broker has mapped both client IDs to one, conn has ended, and the next connection must subscribe again.
	return conn.Err()
}

// drainSession unsubscribes the filters of a former session, and commits its queued inputs.
func (v *Receiver) drainSession(ctx context.Context, s formerSession) error {
	broker := v.broker
	broker.ClientID = s.clientID
	conn, err := mqtt.Subscribe(ctx, broker, mqtt.Subscription{Optional: true, Buffer: inboundBuffer})
	if err != nil {
		return err
	}
	defer conn.Close()

	var committing, committed atomic.Bool
	former := v.inputsOnly(broker, ReceiverOptions{Logger: v.o.Logger})
	former.messages, former.unmatched = v.messages, v.unmatched
	former.receive = func(ctx context.Context, in []ingress.Inbound) ([]record.Outcome, error) {
		committing.Store(true)
		outcomes, err := v.receive(ctx, in)
		committed.Store(true)
		committing.Store(err != nil)
		return outcomes, err
	}

	var g run.Group
	g.Add(actor(ctx, func(ctx context.Context) error { return former.consume(ctx, conn, new(bool)) }))
	g.Add(actor(ctx, func(ctx context.Context) error {
		if err := conn.Unsubscribe(ctx, s.filters...); err != nil {
			return err
		}

		for retry.Sleep(ctx, max(drainedAfter, ackRoundTrips*conn.RoundTrip())) {
			if committing.Load() || committed.Swap(false) {
				continue
			}

			// The reply shows that the silence was not an outage.
			if err := conn.Unsubscribe(ctx, s.filters...); err != nil {
				return err
			}
			if len(conn.C()) == 0 && !committing.Load() && !committed.Load() {
				return v.box.Unsubscribed(ctx, s.key, s.filters)
			}
		}
		return context.Cause(ctx)
	}))
	return g.Run()
}

// warnOfAbandonedSessions logs the sessions at a former device broker, for which the node no longer has settings.
func (v *Receiver) warnOfAbandonedSessions(ctx context.Context) error {
	all, _, err := v.box.Subscriptions(ctx)
	for key := range all {
		if host, clientID, device := parseSessionKey(key); device && !v.stored.isAt(host) {
			v.log.Warn("the former device broker keeps queuing inputs for this node, "+
				"and delivers them if the node connects to it again", "address", host, "client_id", clientID)
		}
	}
	return err
}
