package relay

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"sync"

	"postrider/internal/mqtt"
	"postrider/internal/record/control"
)

var (
	errNotChecked  = errors.New("waiting for the check of the node state")
	errInputsTaken = errors.New("an older database has taken the node's inputs")
)

// admission tells the Receiver whether the node's inputs belong to this database. Birth sets it. A Device and a DeviceStatus
// use the type too, for the reason why they are not working.
type admission struct {
	mu sync.Mutex
	// refusal says why the Receiver must not connect. It is nil if the Receiver may.
	refusal error
	// takenBy is an older database that has received the inputs that are queued for this one, or nil.
	takenBy *control.Birth
	// changed is closed and replaced on every change.
	changed chan struct{}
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

func (a *admission) get() (takenBy *control.Birth, changed <-chan struct{}, refusal error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.takenBy, a.changed, a.refusal
}

func (a *admission) err() error {
	_, _, refusal := a.get()
	return refusal
}

// admits returns why the Receiver must not connect, or a nil refusal. If takenBy is not nil, the Receiver must first discard
// its queued inputs and call inputsDiscarded. changed is closed when the result may differ.
func (b *Birth) admits() (takenBy *control.Birth, changed <-chan struct{}, refusal error) {
	return b.admission.get()
}

// inputsDiscarded clears takenBy, unless it has been set again since.
func (b *Birth) inputsDiscarded(takenBy *control.Birth) {
	b.admission.update(func() {
		if b.admission.takenBy == takenBy {
			b.admission.takenBy = nil
		}
	})
}

// revoked returns an error if a connected Receiver must stop. A failed check alone is no reason. changed is closed when
// the result may differ. b may be nil.
func (b *Birth) revoked() (changed <-chan struct{}, err error) {
	if b == nil {
		return nil, nil
	}

	takenBy, changed, refusal := b.admission.get()
	switch {
	case isBlocked(refusal):
		return changed, refusal
	case takenBy != nil:
		return changed, errInputsTaken
	}
	return changed, nil
}

// awaitRevocation returns the error of revoked as soon as there is one, or the cause of ctx. b may be nil.
func (b *Birth) awaitRevocation(ctx context.Context) error {
	for {
		changed, err := b.revoked()
		if err != nil {
			return err
		}

		if err := awaitClosed(ctx, changed); err != nil {
			return err
		}
	}
}

// sessionHash identifies the persistent session of a Receiver without publishing its client ID. It is empty for nil.
func sessionHash(inbound *mqtt.Options) string {
	if inbound == nil {
		return ""
	}
	sum := sha256.Sum256([]byte(inbound.ClientID))
	return hex.EncodeToString(sum[:8])
}
