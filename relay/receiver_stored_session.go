package relay

import (
	"context"
	"slices"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/setup"
	"postrider/outbox"
)

// storedSession is the database's record of the filters in the Receiver's persistent session. The record is kept under
// each address of a cluster, so that it is still found after addresses are added, removed or reordered.
type storedSession struct {
	box   *outbox.Outbox
	hosts []string
	keys  []string // one per host

	established bool // the broker had granted some filter before load

	sessions setup.Sessions
	mu       channelLock
	record   setup.Session
	unsaved  bool // the database lacks a change of record
}

func newStoredSession(box *outbox.Outbox, broker, session string) *storedSession {
	s := &storedSession{box: box, sessions: box.Sessions(), mu: make(channelLock, 1)}
	addresses, _ := mqtt.ParseBrokers(broker) // with an invalid URL, the receiver never connects anyway
	for _, u := range addresses {
		s.hosts = append(s.hosts, u.Host)
		s.keys = append(s.keys, strings.TrimSpace(u.Host+" "+session))
	}
	return s
}

// deviceKeyPrefix starts the keys of a session at a device broker.
const deviceKeyPrefix = "device/"

func newDeviceSession(box *outbox.Outbox, broker mqtt.Options) *storedSession {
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

func (s *storedSession) isAt(host string) bool { return slices.Contains(s.hosts, host) }

// knownKeys returns the keys that have a record.
func (s *storedSession) knownKeys(ctx context.Context) (known []string, err error) {
	err = s.each(func(key string) error {
		has, err := s.box.HasSession(ctx, key)
		if has {
			known = append(known, key)
		}
		return err
	})
	return known, err
}

// load reads the session's record.
func (s *storedSession) load(ctx context.Context) error {
	s.record = setup.Session{}
	s.established = false
	return s.each(func(key string) error {
		session, err := s.sessions.Read(ctx, key)
		if err != nil {
			return err
		}
		s.record.Removed = union(s.record.Removed, session.Removed)

		granted, err := s.sessions.HasGranted(ctx, key)
		s.established = s.established || granted
		return err
	})
}

// change applies edit, which must replace the lists that it changes, and commits the record if it differs.
func (s *storedSession) change(ctx context.Context, edit func(*setup.Session)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.record
	edit(&s.record)
	if !s.unsaved && slices.Equal(before.Removed, s.record.Removed) {
		return nil
	}

	ctx, cancel := withGrace(ctx, time.Second) // otherwise a shutdown would forget a removal
	defer cancel()
	err := s.sessions.Save(ctx, s.keys, s.record)
	s.unsaved = err != nil
	return err
}

func (s *storedSession) current() setup.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// subscribing combines the results of outbox.Subscribing.
func (s *storedSession) subscribing(ctx context.Context, filters []string) (stale []string, granted bool, err error) {
	granted = true
	err = s.each(func(key string) error {
		dropped, has, err := s.box.Subscribing(ctx, key, filters)
		stale, granted = union(stale, dropped), granted && has
		return err
	})
	return stale, granted, err
}

func (s *storedSession) subscribed(ctx context.Context, filters []string) error {
	return s.each(func(key string) error { return s.box.Subscribed(ctx, key, filters) })
}

func (s *storedSession) unsubscribed(ctx context.Context, filters []string) error {
	return s.each(func(key string) error { return s.box.Unsubscribed(ctx, key, filters) })
}

func (s *storedSession) discarded(ctx context.Context) error {
	if err := s.sessions.Save(ctx, s.keys, setup.Session{}); err != nil {
		return err
	}
	return s.each(func(key string) error { return s.box.SessionDiscarded(ctx, key) })
}

func (s *storedSession) each(do func(key string) error) error {
	for _, key := range s.keys {
		if err := do(key); err != nil {
			return err
		}
	}
	return nil
}
