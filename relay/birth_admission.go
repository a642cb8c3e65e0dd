package relay

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record/control"
	"postrider/outbox"
)

var (
	errNotChecked  = errors.New("waiting for the check of the node state")
	errInputsTaken = errors.New("an older database has taken the node's inputs")
)

// admission tells the Receiver whether the node's inputs belong to this database. Birth sets it. A Device and a DeviceStatus
// use the type too, for the reason why they are not working.
type admission struct {
	watched
	// refusal says why the Receiver must not connect. It is nil if the Receiver may.
	refusal error
	// takenBy is an older database that has received the inputs that are queued for this one, or nil.
	takenBy *control.Birth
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

// A database is displaced while another database or copy is known to have its node's name. The uplink needs no memory of
// that, because it checks before each session. A Device works without the uplink, so the decision is stored, and stands
// until a later check or a restore reverses it.

// loadDisplaced reads the last decision.
func (b *Birth) loadDisplaced(ctx context.Context) error {
	evidence, err := b.box.Outdated(ctx)
	if err != nil {
		return err
	}
	stored, err := b.box.Displaced(ctx)
	if err != nil {
		return err
	}

	if evidence = cmp.Or(b.copy.Older, evidence); evidence != "" {
		b.displaced.set(fmt.Errorf("%w: %s", presence.ErrOutdated, evidence))
	} else if stored != "" && stored != outbox.NameRegained {
		b.displaced.set(errors.New(stored))
	}
	b.deviceTaken.Store(b.hasDevice && stored == outbox.NameRegained)
	return nil
}

// displacement returns why the database is displaced, or nil if it is not.
func (b *Birth) displacement() error { return b.displaced.err() }

// unlessDisplaced runs work whenever the database is not displaced, and otherwise calls refuse, until ctx is done. It
// first waits briefly for the check of the node's state.
func (b *Birth) unlessDisplaced(ctx context.Context, refuse func(error), work func(context.Context)) {
	select {
	case <-b.checked:
	case <-time.After(presence.StartupWait):
	case <-ctx.Done():
	}

	for ctx.Err() == nil {
		_, changed, refusal := b.displaced.get()
		if refusal != nil {
			refuse(refusal)
		}

		decided, cancel := context.WithCancel(ctx)
		var watching sync.WaitGroup
		watching.Go(func() {
			select {
			case <-changed:
				cancel()
			case <-decided.Done():
			}
		})

		if refusal == nil {
			work(decided)
			cancel()
		}
		watching.Wait()
		cancel()
	}
}

// isNameInUse is like errors.Is for presence.ErrNameInUse, but also recognizes a decision that was stored as text.
func isNameInUse(decision error) bool {
	return decision != nil && strings.HasPrefix(decision.Error(), presence.ErrNameInUse.Error())
}

// setDisplaced applies and stores a decision, which is nil if the database has the name. A broker that has lost its
// retained messages knows of no other copy, so a copy stays outdated unless the decision rests on the other's state.
func (b *Birth) setDisplaced(ctx context.Context, decision error, sawOtherCopy bool) {
	b.deciding.Lock()
	defer b.deciding.Unlock()

	last := b.displaced.err()
	wasOutdated := last != nil && !isNameInUse(last)
	if wasOutdated && !sawOtherCopy {
		decision = last
	}
	if decision == nil && len(b.yielded) > 0 { // the Receiver has newer evidence than this check
		return
	}

	regainedName := decision == nil && isNameInUse(last)
	if regainedName && b.hasDevice {
		b.deviceTaken.Store(true)
	}
	if fmt.Sprint(decision) != fmt.Sprint(last) {
		b.displaced.set(decision)
	}

	var cause string
	if decision != nil {
		cause = decision.Error()
	} else if b.deviceTaken.Load() {
		cause = outbox.NameRegained
	}

	// A decision ends the Receiver's session, and with it ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := b.box.SetDisplaced(ctx, cause); err != nil {
		b.log.Warn("result of the node state check could not be stored", "err", err)
	}
}

// deviceInputsTaken reports whether the session at the device broker has queued inputs that another database has
// received too. b may be nil.
func (b *Birth) deviceInputsTaken() bool { return b != nil && b.deviceTaken.Load() }

// deviceInputsDiscarded records that the session at the device broker no longer holds another database's inputs.
func (b *Birth) deviceInputsDiscarded(ctx context.Context) error {
	b.deciding.Lock()
	defer b.deciding.Unlock()

	if b.displaced.err() == nil {
		if err := b.box.SetDisplaced(ctx, ""); err != nil {
			return err
		}
	}
	b.deviceTaken.Store(false)
	return nil
}
