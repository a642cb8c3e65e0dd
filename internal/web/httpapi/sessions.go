package httpapi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"sync"
	"time"
)

// sessions are the browser sessions of a process. The zero value is ready.
type sessions struct {
	mu   sync.Mutex
	list []*session // oldest first; includes expired sessions until they are evicted
}

type session struct {
	// sum is the hash of the ID, so that neither memory nor the timing of a comparison reveals the ID.
	sum [sha256.Size]byte

	// holder is the origin of the admission that has logged in.
	holder *admission

	expires time.Time

	// alive ends at logout or eviction.
	alive context.Context

	end context.CancelFunc
}

// create starts a session. At the limit it ends the oldest one.
func (all *sessions) create(holder *admission) (id string) {
	id = rand.Text()
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.list) >= maxSessions {
		all.list[0].end()
		all.list = slices.Delete(all.list, 0, 1)
	}
	s := &session{sum: sha256.Sum256([]byte(id)), holder: holder.origin, expires: time.Now().Add(sessionLifetime)}
	s.alive, s.end = context.WithCancel(context.Background())
	all.list = append(all.list, s)
	return id
}

// find returns an unexpired session with one of the IDs, or nil.
func (all *sessions) find(ids []string) *session {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, id := range ids {
		if i := all.index(id); i >= 0 && time.Now().Before(all.list[i].expires) {
			return all.list[i]
		}
	}
	return nil
}

// remove ends the sessions with these IDs, and with them their requests.
func (all *sessions) remove(ids []string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, id := range ids {
		if i := all.index(id); i >= 0 {
			all.list[i].end()
			all.list = slices.Delete(all.list, i, i+1)
		}
	}
}

func (all *sessions) index(id string) int {
	sum := sha256.Sum256([]byte(id))
	return slices.IndexFunc(all.list, func(s *session) bool { return s.sum == sum })
}

// bind returns a context that also ends when the session does. A nil session never ends.
func (s *session) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	if s == nil {
		return context.WithCancel(ctx)
	}
	ctx, cancel := context.WithDeadline(ctx, s.expires)
	stop := context.AfterFunc(s.alive, cancel)
	return ctx, func() { stop(); cancel() }
}
