package retention

import (
	"context"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/setup"
)

// A low disk sets marks as a budget does, depending on who has filled it:
//
//   - The node's own growth stops where the health check would report the disk, unless that costs most of its room.
//   - For space that other programs have taken, only as much is deleted as lets the node accept inputs.
//   - If all history would not be enough, none is deleted. The node's further growth is then limited to half of what is left.
//
// The freed pages stay in the file, where they count as free space and no other program can take them. So a pressure that
// returns, or that grows until the disk is full, costs no more history than the size of the reserve.

const (
	// minGain is the room for new inputs that deleting must yield.
	minGain = 256 << 10
	// Other programs are assumed to go on taking space for trendHorizon, at the rate of the last one or two trendPeriods.
	trendPeriod  = 5 * time.Second
	trendHorizon = time.Hour
)

// pressure is what the Cleaner remembers of the disk between two measurements.
type pressure struct {
	// grownTo is the largest size of the data for which the disk has had room.
	grownTo int64
	// refusedAt is the size of the data when the disk began to refuse inputs.
	refusedAt int64
	refusing  bool
	recent    [2]space // two earlier measurements, the older first
	// futile means that all history would not free enough of the disk.
	futile bool
}

// observe notes a measurement.
func (p *pressure) observe(s *space) {
	first := p.recent[0].at.IsZero()
	p.grownTo = max(p.grownTo, min(s.used, s.healthy.high))
	if first && s.used > s.healthy.limit {
		p.grownTo = s.used
	}
	if !p.refusing || s.headroom > 0 {
		p.refusedAt = s.used
	}
	p.refusing = s.headroom <= 0

	if first {
		p.recent = [2]space{*s, *s}
	} else if s.at.Sub(p.recent[1].at) >= trendPeriod {
		p.recent = [2]space{p.recent[1], *s}
	}
}

// marks returns the sizes between which the disk keeps the data.
func (p *pressure) marks(s *space) marks {
	high, limit := s.intake.high, s.intake.limit
	switch {
	case p.futile:
		high = p.refusedAt + max(s.free, minDisk/4)
		limit = high
	case max(p.grownTo, s.reserve) <= s.healthy.limit:
		limit = s.healthy.limit
		high = max(s.healthy.high, min(p.grownTo+slackFor(limit, s.runs), limit))
	}
	return marks{low: high - slackFor(limit, s.runs), high: high, limit: limit}
}

// expectedLoss returns how much of the free space other programs are about to take.
func (p *pressure) expectedLoss(s *space) int64 {
	before := &p.recent[0]
	taken := float64(before.share - s.share)
	if taken <= 0 {
		return 0
	}
	periods := float64(trendHorizon) / float64(max(s.at.Sub(before.at), measureInterval))
	return int64(min(taken*periods, float64(s.free)))
}

// historyQueries for sumRows estimate the steps and inputs that a pass could delete. The newest step of each run stays,
// with the base of its state, and with its input unless the run has finished.
var historyQueries = [2]string{
	checkpointSizesSQL + ` AND NOT EXISTS (
		SELECT 1
		FROM branch b
		CROSS JOIN checkpoint h ON h.id = b.head_id
		WHERE b.id = c.branch AND c.id IN (h.id, h.base_id)
	)`,
	inputSizesSQL + " AND NOT (" + inbox.PendingSQL + `) AND NOT EXISTS (
		SELECT 1
		FROM branch b
		CROSS JOIN run r ON r.id = b.run
		WHERE b.id = i.consumed_branch AND b.head_step = i.consumed_step AND r.status NOT IN ('done', 'failed')
	)`,
}

// deletingHelps reports whether there is enough history to let the node accept inputs. It reads no more than that.
func (c *Cleaner) deletingHelps(ctx context.Context) (bool, error) {
	s, h := &c.space, c.budget.Horizon
	needed := -int64(min(s.headroom, unlimited))
	if !c.pass.continues { // deleting disturbs the trend, and stopping now would waste the deletions so far
		needed += c.pressure.expectedLoss(s)
	}
	needed = max(0, needed) + minGain

	for _, part := range []struct {
		query string
		after int64
	}{{historyQueries[1], h[1]}, {historyQueries[0], h[0]}, {shippedSizesQuery, 0}, {commandSizesQuery, 0}} {
		_, size, err := sumRows(ctx, c.store, part.query, part.after, unlimited, needed)
		if err != nil {
			return false, err
		}
		needed -= size
		if needed <= 0 {
			return true, nil
		}
	}
	return false, nil
}

// keepsFreePages reports whether the file keeps its free pages, because they were freed for a low disk.
func (c *Cleaner) keepsFreePages() bool {
	s := &c.space
	forDisk := c.pass.overBudget && !c.pass.budgetExceeded || c.budget.Deleted.Cause == setup.LowDisk
	return forDisk && s.file <= s.inBudget.limit && s.file-s.used <= s.reserve+4*maxIntakeMargin
}
