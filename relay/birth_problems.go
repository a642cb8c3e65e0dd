package relay

import (
	"context"
	"slices"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/setup"
	"postrider/outbox"
)

// standbyBackoff spaces the connections of Birth.standby. The first delay lets a session that is ending disconnect.
var standbyBackoff = retry.Backoff{Min: 2 * time.Second, Max: time.Minute}

// stateCache holds the variable parts of the node's state, so that a problem can be published without the disk.
type stateCache struct {
	mu sync.Mutex
	// stored is the result of the last read, except that its ship sequence never decreases within an epoch.
	stored   outbox.Standing
	problems []control.Problem
}

func (c *stateCache) get() (outbox.Standing, []control.Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stored, c.problems
}

func (b *Birth) reportProblems(problems []control.Problem) {
	b.cache.mu.Lock()
	defer b.cache.mu.Unlock()

	if problems = control.NormalizeProblems(problems); !slices.Equal(problems, b.cache.problems) {
		b.cache.problems = problems
		b.problemsChanged.Signal()
	}
}

// readStanding reads the stored part of the state, and caches it. Call it only after a barrier commit: a published ship
// sequence that a power cut undoes would make the database look like an outdated copy.
func (b *Birth) readStanding(ctx context.Context) (outbox.Standing, error) {
	stored, err := b.box.Standing(ctx)

	b.cache.mu.Lock()
	defer b.cache.mu.Unlock()
	last := b.cache.stored
	overtaken := stored.Epoch == last.Epoch && stored.ShipSeq < last.ShipSeq
	if err == nil && !overtaken {
		b.cache.stored = stored
	}
	return stored, err
}

// stateWithProblems is state for the messages that folds read. A session's will has no problems and no inventory,
// because it may be published long after they have changed.
func (b *Birth) stateWithProblems(stored outbox.Standing, online bool) *control.Birth {
	m := b.state(stored, online)
	_, m.Problems = b.cache.get()
	control.SetInventory(m, setup.InventoryOf(b.monitor))
	return m
}

// problemsLoop retains the state whenever the problems have changed, or the inventory is due. Unlike retainLoop, it
// cannot hang on the disk.
func (b *Birth) problemsLoop(ctx context.Context, conn Conn) error {
	for b.problemsChanged.Wait(ctx) {
		b.retainState(ctx, conn, true)
	}
	return nil
}

// startStandby starts standby, unless it runs. The calls of startStandby and stopStandby must not overlap each other, and
// standby must be stopped during connect. b may be nil.
func (b *Birth) startStandby(ctx context.Context) {
	if b != nil && b.endStandby == nil {
		b.endStandby = startLoop(ctx, func(running context.Context) { b.standby(running, ctx) })
	}
}

// stopStandby waits until standby has disconnected. b may be nil.
func (b *Birth) stopStandby() {
	if b != nil && b.endStandby != nil {
		b.endStandby()
		b.endStandby = nil
	}
}

// standby keeps the node's state at the broker between sessions, while the database fails. A session starts with a commit,
// so a full, read-only or hung disk would otherwise prevent its own report. lifetime ends when the relay stops.
func (b *Birth) standby(ctx, lifetime context.Context) {
	for failures := 0; retry.Sleep(ctx, standbyBackoff.Limit(failures)); failures++ {
		for !b.databaseFails() {
			if !b.problemsChanged.Wait(ctx) {
				return
			}
		}

		conn, err := b.connectStandby(ctx)
		if conn == nil {
			b.log.Debug("the node's problems were not published", "err", err)
			continue
		}

		connectedAt := time.Now()
		select {
		case <-b.problemsChanged: // the name must be checked again, and the will replaced
		case <-conn.Lost():
		case <-ctx.Done():
		}

		if lifetime.Err() != nil {
			conn.Kill() // the broker publishes the will
		}
		conn.Close()
		if time.Since(connectedAt) > stableSessionAge {
			failures = -1
		}
	}
}

// databaseFails reports whether a problem may prevent sessions. An unreachable broker only degrades the check "relay".
func (b *Birth) databaseFails() bool {
	_, problems := b.cache.get()
	return slices.ContainsFunc(problems, func(p control.Problem) bool {
		return (p.Check == "store" || p.Check == "relay") && p.Status != control.Degraded
	})
}

// connectStandby publishes the cached state on a new connection with the publisher's client ID. It returns nil if the
// name may belong to another database, because a database that cannot work must not displace one that does.
func (b *Birth) connectStandby(ctx context.Context) (*mqtt.Client, error) {
	if err := b.displaced.err(); err != nil {
		return nil, err
	}
	canAnnounce := b.copy.Instance != "" && b.topicErr == nil
	if !canAnnounce || b.sharedID.Load() {
		return nil, nil
	}
	if err := b.checkSharedID(ctx); err != nil {
		return nil, err
	}
	if b.sharedID.Load() {
		return nil, nil
	}

	stored, _ := b.cache.get()
	self := presence.Self{Birth: *b.state(stored, false), Origin: b.copy.Origin}
	report, err := b.readPresence(ctx, presence.Query{Broker: b.broker, Topics: b.topics, Self: self})
	if err != nil {
		return nil, err
	}
	replaced := slices.ContainsFunc(report.States, func(s presence.State) bool { return !self.IsCopy(s.Birth) })
	if err := self.Decide(report).Err; err != nil {
		return nil, err
	}
	if replaced || len(report.Claims) > 0 {
		return nil, nil
	}

	o := b.publisherOptions()
	if !b.features.noWill {
		o.Will = &mqtt.Will{Topic: b.topic, Payload: b.firstPart(stored, false), Retain: !b.features.noRetain}
	}
	conn, err := mqtt.Dial(ctx, o)
	if err != nil {
		return nil, err
	}

	b.retainState(ctx, conn, true)
	return conn, nil
}

// deadLetterInterval is the least time after which a changed number of dead letters is worth a message on a metered link.
const deadLetterInterval = time.Hour

// retainedInventory is the inventory in the last retained state.
type retainedInventory struct {
	control.Inventory
	at time.Time
}

// inventoryDue reports whether the state must be retained again for its inventory. Any other change of the inventory
// waits for a state that is published anyway.
func (b *Birth) inventoryDue() bool {
	last, now := b.retainedInventory.Load(), setup.InventoryOf(b.monitor)
	switch {
	case last == nil:
		return false // the session's first state will have it
	case !now.SameVersions(&last.Inventory), (now.DeadLetters == 0) != (last.DeadLetters == 0):
		return true
	}
	return now.DeadLetters != last.DeadLetters && time.Since(last.at) >= deadLetterInterval
}
