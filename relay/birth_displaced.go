package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"postrider/internal/mqtt/presence"
	"postrider/outbox"
)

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
	if last != nil && !isNameInUse(last) && !sawOtherCopy {
		decision = last
	}
	if decision == nil && len(b.yielded) > 0 { // the Receiver has newer evidence than this check
		return
	}

	if decision == nil && isNameInUse(last) && b.hasDevice {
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
