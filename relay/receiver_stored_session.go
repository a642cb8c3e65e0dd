package relay

import (
	"context"
	"slices"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
	"postrider/outbox"
)

// storedSession is the database's record of the filters in the Receiver's persistent session. The record is kept under
// each address of a cluster, so that it is still found after addresses are added, removed or reordered.
type storedSession struct {
	box   *outbox.Outbox
	hosts []string
	keys  []string // one per host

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

// load reads the session's record. Versions before 0.4.0 kept none, and have served the rules under their granted filters.
// The result is stored at once, before further filters are granted.
func (s *storedSession) load(ctx context.Context, in *ingress.Ingress, recipients []ingress.Rule) error {
	var all setup.Session
	err := s.each(func(key string) error {
		session, found, err := s.sessions.Read(ctx, key)
		if err == nil && !found {
			var granted []string
			granted, err = s.sessions.Granted(ctx, key)
			session.Served, s.unsaved = sessionRules(in.Recipients(granted)), true
		}
		all = setup.Session{Served: union(all.Served, session.Served), Removed: union(all.Removed, session.Removed)}
		return err
	})
	if err != nil {
		return err
	}

	s.record = all
	dropped := without(all.Served, sessionRules(recipients))
	return s.change(ctx, func(r *setup.Session) { r.Served = without(r.Served, dropped) })
}

// change applies edit, which must replace the lists that it changes, and commits the record if it differs.
func (s *storedSession) change(ctx context.Context, edit func(*setup.Session)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.record
	edit(&s.record)
	if !s.unsaved && slices.Equal(before.Served, s.record.Served) && slices.Equal(before.Removed, s.record.Removed) {
		return nil
	}

	ctx, cancel := withGrace(ctx, time.Second) // otherwise a shutdown would repeat retained messages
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

func (s *storedSession) served() (rules []ingress.Rule) {
	for _, r := range s.current().Served {
		rules = append(rules, ingress.Rule(r))
	}
	return rules
}

func sessionRules(rules []ingress.Rule) (list []setup.SessionRule) {
	for _, r := range rules {
		list = append(list, setup.SessionRule(r))
	}
	return list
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
