package relay

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record/control"
	"postrider/internal/retry"
)

var (
	errNotChecked  = errors.New("waiting for the check of the node state")
	errInputsTaken = errors.New("an older database has taken the node's inputs")
)

// admission tells the Receiver whether the node's inputs belong to this database. Birth sets it.
type admission struct {
	mu      sync.Mutex
	refusal error          // why the Receiver must not connect; nil if it may
	takenBy *control.Birth // an older database that has received the inputs that are queued for this one; nil if none
	changed chan struct{}  // closed and replaced on every change
}

func (a *admission) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()

	change()
	if a.changed != nil {
		close(a.changed)
	}
	a.changed = make(chan struct{})
}

func (a *admission) set(refusal error)                  { a.update(func() { a.refusal = refusal }) }
func (a *admission) inputsTakenBy(other *control.Birth) { a.update(func() { a.takenBy = other }) }

// discarded clears takenBy, unless it has been set again since.
func (a *admission) discarded(other *control.Birth) {
	a.update(func() {
		if a.takenBy == other {
			a.takenBy = nil
		}
	})
}

func (a *admission) get() (takenBy *control.Birth, changed <-chan struct{}, refusal error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.takenBy, a.changed, a.refusal
}

func (a *admission) err() error {
	_, _, refusal := a.get()
	return refusal
}

// awaitAdmission waits until the Receiver may connect. A mere connection would create a session that queues another
// database's inputs, or take over that database's session.
func (v *Receiver) awaitAdmission(ctx context.Context) error {
	b := v.o.Birth
	if b == nil {
		return v.discardTakenInputs(ctx)
	}
	defer v.health.waiting(nil)

	for waited := false; ; {
		takenBy, changed, refusal := b.admission.get()
		if takenBy != nil {
			if err := v.discardSession(ctx, takenBy); err != nil {
				return err
			}
			b.admission.discarded(takenBy)
			continue
		}

		// The publisher connects right after the check, and has the first turn.
		if refusal == nil && b.sharedID.Load() && !waited {
			if !retry.Sleep(ctx, sharedIDTurn) {
				return context.Cause(ctx)
			}
			waited = true
			continue
		}
		if refusal == nil {
			return nil
		}

		if !errors.Is(refusal, errNotChecked) {
			v.health.waiting(refusal)
			v.reportDown(refusal)
		}
		select {
		case <-changed:
		case <-time.After(retry.UntilTick(idleBeatInterval)):
			v.health.loop.Beat()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// revoked returns an error if a connected Receiver must stop. A failed check alone is no reason. changed is closed when
// the result may differ.
func (v *Receiver) revoked() (changed <-chan struct{}, err error) {
	if v.o.Birth == nil {
		return nil, nil
	}

	takenBy, changed, refusal := v.o.Birth.admission.get()
	switch {
	case isBlocked(refusal):
		return changed, refusal
	case takenBy != nil:
		return changed, errInputsTaken
	}
	return changed, nil
}

// awaitRevocation returns the error of revoked as soon as there is one, or the cause of ctx.
func (v *Receiver) awaitRevocation(ctx context.Context) error {
	for {
		changed, err := v.revoked()
		if err != nil {
			return err
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// discardSession removes the persistent session, whose queued inputs the other database has received too. A session
// that both databases use is kept: it holds only inputs that neither has taken.
func (v *Receiver) discardSession(ctx context.Context, other *control.Birth) error {
	// A 0.1.0 node does not announce its session, which can be the same only if the client ID was configured.
	maybeSame := other.Session == "" && v.o.Session != ""
	if other.Session == sessionHash(&v.broker) || maybeSame || v.o.Birth.sharedID.Load() {
		return nil
	}
	return v.removeSession(ctx, v.log.With("other_db", other.DB))
}

// removeSession removes the persistent session at the broker, if the database has one there.
func (v *Receiver) removeSession(ctx context.Context, log *slog.Logger) error {
	if known, err := v.stored.knownKeys(ctx); len(known) == 0 || err != nil {
		return err
	}

	clean, err := mqtt.Dial(ctx, v.broker)
	if err != nil {
		return fmt.Errorf("discard the session for inputs: %w", err)
	}
	clean.Close()

	v.filtersLoaded = false
	log.Warn("discarded the inputs queued for this database, " +
		"because they belong to an older database with this node's name")
	return v.stored.discarded(ctx)
}

// sessionHash identifies the persistent session of a Receiver without publishing its client ID. It is empty for nil.
func sessionHash(inbound *mqtt.Options) string {
	if inbound == nil {
		return ""
	}
	sum := sha256.Sum256([]byte(inbound.ClientID))
	return hex.EncodeToString(sum[:8])
}
