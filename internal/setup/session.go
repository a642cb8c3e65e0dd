package setup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// Session is what a relay remembers about a persistent MQTT session, besides its filters.
type Session struct {
	Removed []string `json:"removed"` // unsubscribed filters, which the broker may still have on its disk
}

// Sessions stores the state of a relay's sessions for inputs.
type Sessions struct{ store *sqlite.Store }

// NewSessions returns the sessions of a node's database.
func NewSessions(store *sqlite.Store) Sessions { return Sessions{store} }

// Read returns the record under a key of table subscription. A damaged record counts as missing, so that it does not
// stop the inputs.
func (s Sessions) Read(ctx context.Context, key string) (session Session, err error) {
	_, _, err = readRow(ctx, s.store, "session "+key, &session)
	if _, malformed := errors.AsType[*json.SyntaxError](err); malformed || sqlite.IsDamage(err) {
		return Session{}, nil
	}
	return session, err
}

// Save stores the record under each key.
func (s Sessions) Save(ctx context.Context, keys []string, session Session) error {
	encoded, err := json.Marshal(session)
	if err != nil {
		return err
	}

	err = s.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		for _, key := range keys {
			_, _, err := tx.Exec(ctx, `INSERT INTO setup (process, holder, report) VALUES (?1, '', ?2)
				ON CONFLICT DO UPDATE SET report = ?2`, "session "+key, encoded)
			if err != nil {
				return fmt.Errorf("record the session at %s: %w", key, err)
			}
		}
		return nil
	})
	if sqlite.IsDamage(err) { // the monitor reports it
		return nil
	}
	return err
}

// HasGranted reports whether table subscription has a granted filter under a key.
func (s Sessions) HasGranted(ctx context.Context, key string) (has bool, err error) {
	const query = "SELECT EXISTS (SELECT 1 FROM subscription WHERE broker = ? AND granted)"
	if err := s.store.Get(ctx, query, []any{key}, &has); err != nil {
		return false, fmt.Errorf("look for granted subscriptions: %w", err)
	}
	return has, nil
}

// ShortestMaxAgeOf is the function ShortestMaxAge, for the skips in the node's last report.
func (s Sessions) ShortestMaxAgeOf(ctx context.Context, filters []string) (shortest time.Duration, err error) {
	var n Node
	_, _, err = readRow(ctx, s.store, processNode, &n)
	return ShortestMaxAge(n.Skips, filters), err
}

// ShortestMaxAge returns the shortest maximum age that applies to a topic of the filters, or 0 if there is none.
func ShortestMaxAge(skips []Skip, filters []string) (shortest time.Duration) {
	for _, skip := range skips {
		applies := slices.ContainsFunc(filters, func(f string) bool { return record.FiltersOverlap(f, skip.Filter) })
		if age := skip.MaxAge; applies && age > 0 && (shortest == 0 || age < shortest) {
			shortest = age
		}
	}
	return shortest
}

// Instant is a time that stays valid across restarts.
type Instant = sqlite.Instant

// UnknownGap stands for a time that cannot be measured.
const UnknownGap = 100 * 365 * 24 * time.Hour

// Now reads the store's clocks.
func (s Sessions) Now() Instant { return s.store.Instant() }

// Since returns the time since i, or UnknownGap.
func (s Sessions) Since(i Instant) time.Duration {
	if d, known := s.store.Since(i); known {
		return d
	}
	return UnknownGap
}

// heard is a line of the reception file, which has one of heardSize bytes for each role. The file is overwritten in place
// and never synced, so an idle node needs no commit. A lost write only makes the next gap look longer.
type heard struct {
	Session string `json:"session"`
	Instant
}

const heardSize = 256

func heardOffset(role string) int {
	if role == Device {
		return heardSize
	}
	return 0
}

// Heard returns what SaveHeard has last stored for the session, or else the zero value.
func (s Sessions) Heard(role, session string) Instant {
	content, err := os.ReadFile(s.store.Path() + sqlite.ReceptionSuffix)
	from := heardOffset(role)

	var h heard
	if err != nil || len(content) < from+heardSize || json.Unmarshal(content[from:from+heardSize], &h) != nil ||
		h.Session != session {
		return Instant{}
	}
	return h.Instant
}

// SaveHeard notes until when the relay has received a session's messages. session is a short hash.
func (s Sessions) SaveHeard(role, session string, at Instant) error {
	encoded, err := json.Marshal(heard{session, at})
	if err != nil {
		return err
	}
	line := append(bytes.Repeat([]byte{' '}, heardSize-1), '\n')
	copy(line, encoded)

	f, err := s.store.OpenReception()
	if err != nil {
		return err
	}
	_, err = f.WriteAt(line, int64(heardOffset(role)))
	return errors.Join(err, f.Close())
}
