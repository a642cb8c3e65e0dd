package console

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"postrider/fold"
)

// fleetReuseFactor limits the share of time that open pages spend reading the fleet. A list that fits on one page is not
// reused.
const fleetReuseFactor = 20

// maxFleetChecks limits the runs that one reading checks for gaps. After an outage, every node may have such a run, and
// the fold needs its CPU for repair.
const maxFleetChecks = 100

// fleetCache shares the last reading of a list of nodes among all open pages.
type fleetCache struct {
	expired atomic.Bool

	mu         sync.Mutex // held during a reading, which has a deadline
	filter     fold.NodeFilter
	nodes      []fold.NodeInfo
	subscribed bool
	until      time.Time
}

func (c *fleetCache) expire() { c.expired.Store(true) }

// read returns all selected nodes in the order of the fleet page. The caller must not change them.
func (c *fleetCache) read(
	ctx context.Context, f *fold.Fold, filter fold.NodeFilter,
) (nodes []fold.NodeInfo, subscribed bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	start := time.Now()
	filter.MaxChecks = maxFleetChecks
	if !c.expired.Swap(false) && filter == c.filter && start.Before(c.until) {
		return c.nodes, c.subscribed, nil
	}

	c.until = time.Time{}
	if nodes, subscribed, err = f.FindNodes(ctx, filter, "", math.MaxInt); err != nil {
		return nil, false, err
	}
	slices.SortFunc(nodes, func(a, b fold.NodeInfo) int { return positionOf(&a).compare(positionOf(&b)) })

	c.filter, c.nodes, c.subscribed = filter, nodes, subscribed
	if len(nodes) > pageRows {
		c.until = time.Now().Add(min(fleetReuseFactor*time.Since(start), maxCountReuse))
	}
	return nodes, subscribed, nil
}
