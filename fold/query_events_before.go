package fold

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
)

// EventsBefore is like Events, but lists in the reverse order, so the newest event comes first. To continue, pass the
// page's last event as before, even if a rewind has undone it since. before is nil for the first page.
func (f *Fold) EventsBefore(
	ctx context.Context, q EventFilter, before *Event, limit int,
) (list []Event, more bool, err error) {
	limit = min(max(limit, 1), math.MaxInt-1)
	page := eventPage{limit: limit + 1} // the extra event shows whether there are more
	if before == nil {
		before = &Event{}
	}

	err = f.snapshot(ctx, func(tx *sql.Tx) error {
		if q.Run != "" {
			return page.readHistoriesBackward(ctx, tx, &q, before)
		}
		return page.readByTimeBackward(ctx, tx, &q, before)
	})
	if err != nil {
		return nil, false, fmt.Errorf("list events: %w", err)
	}
	return page.list[:min(len(page.list), limit)], page.full(), nil
}

// backwardByTimeSQL is the reverse of forwardByTimeSQL.
const backwardByTimeSQL = ` AND (+time, tenant, node, run, lsn, branch) < (?6, ?7, ?8, ?9, ?10, ?11)
	ORDER BY time DESC, tenant DESC, node DESC, run DESC, lsn DESC, branch DESC LIMIT ?12`

func (p *eventPage) readByTimeBackward(ctx context.Context, tx *sql.Tx, q *EventFilter, before *Event) error {
	since, until := q.bounds()
	last := "~" // sorts after every time
	if before.Branch != "" {
		last = timeText(before.Time.UnixMicro())
	}
	return p.readTimeRange(ctx, tx, q, backwardByTimeSQL, timeText(since), min(timeText(until), last), last, before)
}

func (p *eventPage) readHistoriesBackward(ctx context.Context, tx *sql.Tx, q *EventFilter, before *Event) error {
	branches, err := historyBranches(ctx, tx, q, &Event{})
	if err != nil {
		return err
	}

	if before.Branch != "" {
		branches = branchesBefore(branches, before)
	}

	slices.Reverse(branches)
	return p.readBranches(ctx, tx, q, branchEventsSQL+" DESC", branches)
}

// branchesBefore cuts off a list from historyBranches before an event.
func branchesBefore(branches []feedBranch, e *Event) []feedBranch {
	if i := slices.IndexFunc(branches, func(b feedBranch) bool { return b.has(e) }); i >= 0 {
		branches[i].hi = min(branches[i].hi, e.LSN-1)
		return branches[:i+1]
	}

	// The event's branch is unknown. LSNs ascend along a history, so the LSN still gives a position in the event's run.
	var kept []feedBranch
	for _, b := range branches {
		order := slices.Compare([]string{b.names.Tenant, b.names.Node}, []string{e.Tenant, e.Node})
		if order == 0 {
			b.hi = min(b.hi, e.LSN-1)
		}
		if order <= 0 {
			kept = append(kept, b)
		}
	}
	return kept
}
