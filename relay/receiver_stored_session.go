package relay

import (
	"context"
	"slices"
	"strings"

	"postrider/internal/mqtt"
	"postrider/outbox"
)

// storedSession is the database's record of the filters in the Receiver's persistent session. The record is kept under
// each address of a cluster, so that it is still found after addresses are added, removed or reordered.
type storedSession struct {
	box   *outbox.Outbox
	hosts []string
	keys  []string // one per host
}

func newStoredSession(box *outbox.Outbox, broker, session string) storedSession {
	s := storedSession{box: box}
	addresses, _ := mqtt.ParseBrokers(broker) // with an invalid URL, the receiver never connects anyway
	for _, u := range addresses {
		s.hosts = append(s.hosts, u.Host)
		s.keys = append(s.keys, strings.TrimSpace(u.Host+" "+session))
	}
	return s
}

// deviceKeyPrefix starts the keys of a session at a device broker.
const deviceKeyPrefix = "device/"

func newDeviceSession(box *outbox.Outbox, broker mqtt.Options) storedSession {
	s := newStoredSession(box, broker.Broker, "")
	for i, host := range s.hosts {
		s.keys[i] = deviceKeyPrefix + host + " " + broker.ClientID
	}
	return s
}

func parseSessionKey(key string) (host, name string, device bool) {
	key, device = strings.CutPrefix(key, deviceKeyPrefix)
	host, name, _ = strings.Cut(key, " ")
	return host, name, device
}

func (s storedSession) isAt(host string) bool { return slices.Contains(s.hosts, host) }

// knownKeys returns the keys that have a record.
func (s storedSession) knownKeys(ctx context.Context) (known []string, err error) {
	err = s.each(func(key string) error {
		has, err := s.box.HasSession(ctx, key)
		if has {
			known = append(known, key)
		}
		return err
	})
	return known, err
}

// subscribing combines the results of outbox.Subscribing. The filters are granted if all known keys say so; a new
// address knows nothing about the session.
func (s storedSession) subscribing(
	ctx context.Context, known, filters []string,
) (stale []string, granted bool, err error) {
	granted = len(known) > 0
	err = s.each(func(key string) error {
		dropped, has, err := s.box.Subscribing(ctx, key, filters)
		stale = append(stale, without(dropped, stale)...)
		granted = granted && (has || !slices.Contains(known, key))
		return err
	})
	return stale, granted, err
}

func (s storedSession) connecting(ctx context.Context) error {
	return s.each(func(key string) error { return s.box.Connecting(ctx, key) })
}

func (s storedSession) subscribed(ctx context.Context, filters []string) error {
	return s.each(func(key string) error { return s.box.Subscribed(ctx, key, filters) })
}

func (s storedSession) unsubscribed(ctx context.Context, filters []string) error {
	return s.each(func(key string) error { return s.box.Unsubscribed(ctx, key, filters) })
}

func (s storedSession) discarded(ctx context.Context) error {
	return s.each(func(key string) error { return s.box.SessionDiscarded(ctx, key) })
}

func (s storedSession) each(do func(key string) error) error {
	for _, key := range s.keys {
		if err := do(key); err != nil {
			return err
		}
	}
	return nil
}
