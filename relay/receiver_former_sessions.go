package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/setup"
)

// A broker can change its role: the only broker of a gateway becomes its device broker, or the reverse. The node then
// has a former session there, under the client ID of the other role, with the rules' filters and their queued inputs.
// The receiver that now uses the broker subscribes first, so that no input is lost. Then it empties the former session,
// before it takes the newer inputs of its own.

// drainedAfter is how long a former session must deliver nothing. MQTT has no other sign that a queue is empty.
const drainedAfter = time.Second

// maxDrainAttempts keeps a session that the broker denies from permanently blocking new inputs.
const maxDrainAttempts = 4

// formerSession is a persistent session that no receiver uses any longer.
type formerSession struct {
	key, clientID string
	filters       []string
}

// formerSessions lists the sessions at the receiver's broker that the node has used in the other role.
func (v *Receiver) formerSessions(ctx context.Context) (list []formerSession, err error) {
	all, defaultID, err := v.box.Subscriptions(ctx)
	for key, filters := range all {
		host, name, device := parseSessionKey(key)
		sameRole := device == (v.connection.Role == setup.Device)
		usedByOther := v.other != nil && slices.Contains(v.other.stored.keys, key)
		if sameRole || usedByOther || !v.stored.isAt(host) {
			continue
		}
		if !device && name != "" && name != v.other.o.Session {
			continue // that client ID may belong to another node by now
		}

		s := formerSession{key: key, clientID: sessionClientID(key, defaultID), filters: filters}
		if s.clientID != v.broker.ClientID {
			list = append(list, s)
		}
	}
	return list, err
}

// drainFormerSessions empties the former sessions while conn, the receiver's own connection, waits. A session that cannot
// be emptied is given up. It collects a copy of every new input, so a later attempt would repeat them.
func (v *Receiver) drainFormerSessions(ctx context.Context, conn *mqtt.Subscriber, list []formerSession) error {
	if len(list) == 0 {
		return nil
	}

	v.health.loop.Suspend()
	defer v.health.loop.Beat()

	for _, s := range list {
		err := v.drainSession(ctx, s)
		if err != nil {
			v.drainFailures++
			localCause := ctx.Err() != nil || errors.Is(err, errStore)
			if localCause || v.drainFailures < maxDrainAttempts {
				return fmt.Errorf("empty the former session %s: %w", s.clientID, err)
			}
			v.log.Error("cannot take the inputs of a former session; they stay at the broker",
				"client_id", s.clientID, "err", err)
		} else {
			v.log.Info("moved the subscriptions of a former session", "client_id", s.clientID)
		}

		if err := v.box.SessionDiscarded(ctx, s.key); err != nil {
			return err
		}
	}

	// If the broker has mapped both client IDs to one, conn has ended.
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
	former.messages = v.messages
	former.unmatched = v.unmatched
	former.caughtUp.Store(v.caughtUp.Load())
	former.reception.connected(true) // the gap is unknown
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
				return nil
			}
		}
		return context.Cause(ctx)
	}))
	return g.Run()
}

// warnOfAbandonedSessions logs the sessions with filters of rules at addresses that the node no longer uses.
func (v *Receiver) warnOfAbandonedSessions(ctx context.Context) error {
	ofRule := func(filter string) bool { return !strings.HasPrefix(filter, v.ingress.Topics.Base()) }

	all, defaultID, err := v.box.Subscriptions(ctx)
	for key, filters := range all {
		host, _, _ := parseSessionKey(key)
		used := v.stored.isAt(host) || v.other != nil && v.other.stored.isAt(host)
		if !used && slices.ContainsFunc(filters, ofRule) {
			v.log.Warn("a broker that is no longer configured may still queue inputs for this node; "+
				"they are delivered if the node uses this address again",
				"address", host, "client_id", sessionClientID(key, defaultID))
		}
	}
	return err
}

// sessionClientID returns the client ID of the session that is stored under key.
func sessionClientID(key, defaultID string) string {
	_, name, device := parseSessionKey(key)
	if device {
		return name
	}
	return cmp.Or(name, defaultID) + "-in"
}
