package node

import (
	"context"
	"time"

	"postrider/internal/record/control"
	"postrider/internal/retry"
	"postrider/internal/setup"
)

// inventorySampler tells a relay what its node runs, and how many dead letters it has. The relay decides when to publish that.
type inventorySampler struct {
	db *database
	// describe needs to fill in only Release and AppVersions.
	describe func(context.Context) (setup.Node, error)
}

// newInventorySampler takes the first sample, so that the relay's first state needs no correction.
func newInventorySampler(ctx context.Context, db *database, describe func(context.Context) (setup.Node, error)) *inventorySampler {
	s := &inventorySampler{db: db, describe: describe}
	s.sample(ctx, true)
	return s
}

// run samples until ctx ends, and then returns nil.
func (s *inventorySampler) run(ctx context.Context) error {
	poller := s.db.store.Poller(sampleInterval)
	counted, pause := false, time.Duration(0)

	for retry.Sleep(ctx, pause+retry.UntilTick(sampleInterval)) {
		start := time.Now()
		counted = s.sample(ctx, poller.Changed() || !counted)
		pause = min(samplePauseFactor*time.Since(start), maxSamplePause).Truncate(sampleInterval)
	}
	return nil
}

// sample reports whether the number of dead letters is current. Whatever cannot be read keeps its last value, because the
// check "store" covers an unreadable database.
func (s *inventorySampler) sample(ctx context.Context, recount bool) (counted bool) {
	ctx, cancel := context.WithTimeout(ctx, maxSamplePause)
	defer cancel()

	inventory := setup.InventoryOf(s.db.monitor)
	if node, err := s.describe(ctx); err == nil {
		inventory = control.Inventory{Release: node.Release, DeadLetters: inventory.DeadLetters}
		for _, declared := range node.AppVersions {
			inventory.AppVersions = append(inventory.AppVersions, declared.Version)
		}
	}

	counted = !recount
	if recount {
		if n, err := setup.CountDeadLetters(ctx, s.db.store); err == nil {
			inventory.DeadLetters, counted = n, true
		}
	}

	setup.SetInventory(s.db.monitor, inventory)
	return counted
}

// describeCode is inventorySampler.describe for the node's own relay.
func (n *Node) describeCode(context.Context) (setup.Node, error) {
	return setup.Node{Release: control.Release, AppVersions: n.describeVersions()}, nil
}

// describeStoredCode is inventorySampler.describe for a separate relay, whose node may be of another release.
func (db *database) describeStoredCode(ctx context.Context) (setup.Node, error) {
	stored, err := setup.ReadNode(ctx, db.store)
	if !stored.Found {
		stored.Report.Release = control.Release
	}
	return stored.Report, err
}
