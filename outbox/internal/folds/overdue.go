package folds

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// A PUBACK from a bridged broker says nothing about the link behind it. Only a fold's confirmation shows that events
// arrive, so the tracker measures how long each partition has waited for one. It reads branch.event_seq, which outlives
// the records, and stores each partition's longest wait with the folds that consume it.

const (
	minConfirmTimeout = 5 * time.Minute
	timeoutRounds     = 3
	recentPauses      = 16
	// Requests that are closer together than minPollRound belong to one round.
	minPollRound = 30 * time.Second
	maxPollRound = 24 * time.Hour
	// checkDelay is the time from a shipment until the fold can confirm it, with a margin.
	checkDelay = time.Minute

	// maxRefreshGap is the longest pause between refreshes that counts as waiting. A node that is suspended or stopped
	// cannot receive a confirmation.
	maxRefreshGap = time.Minute
	// Shipments within waitSpacing share the wait of the last one.
	waitSpacing = 30 * time.Second
)

// eventWait is a shipment with events that no fold has confirmed.
type eventWait struct {
	Tenant  string        `json:"tenant"`
	Part    int           `json:"part"`
	Seq     int64         `json:"seq"`
	SinceUS int64         `json:"since_us"`  // recorded time at which the wait began
	Waited  time.Duration `json:"waited_ns"` // time waited while a tracker was running
}

type tenantPartition struct {
	tenant string
	part   int
}

func (w *eventWait) partition() tenantPartition { return tenantPartition{w.Tenant, w.Part} }

// eventWaits is a tracker's state for finding overdue confirmations.
type eventWaits struct {
	lists    map[tenantPartition][]eventWait // oldest first, and never empty
	scanned  int64                           // the last shipment that was examined
	steadyUS int64                           // time of the last refresh
}

// eventShipmentsQuery selects the branches that have shipped an event after shipment ?1. It seeks once per tenant.
const eventShipmentsQuery = `WITH RECURSIVE t (tenant) AS (
		SELECT min(tenant) FROM branch WHERE ship_seq > 0
		UNION ALL
		SELECT (SELECT min(tenant) FROM branch WHERE tenant > t.tenant AND ship_seq > 0)
		FROM t
		WHERE t.tenant IS NOT NULL
	)
	SELECT b.tenant, r.name, b.event_seq
	FROM t
	CROSS JOIN branch b ON b.tenant = t.tenant AND b.ship_seq > ?1 AND b.ship_seq > 0
	CROSS JOIN run r ON r.id = b.run
	WHERE b.event_seq > ?1`

// updateWaits counts the time since the last refresh, adds new shipments, and ends the confirmed waits.
func (t *Tracker) updateWaits(ctx context.Context, s *shipState) error {
	t.waits.age(t.store.SteadyUS())
	for _, f := range t.folds {
		t.waits.adopt(f.Waits)
		if !f.scanned {
			t.waits.scanned = 0
			f.scanned = true
		}
	}

	if err := t.waits.scan(ctx, t.store, s.seq); err != nil {
		return err
	}

	var oldest []eventWait
	for p, list := range t.waits.lists {
		list = slices.DeleteFunc(list, func(w eventWait) bool { return t.confirmTimeout(&w) == 0 })
		if len(list) == 0 {
			delete(t.waits.lists, p)
			continue
		}

		// Of the overdue waits, the first says since when, and the last when that ends.
		timeout := t.confirmTimeout(&list[0])
		for len(list) > 2 && list[2].Waited >= timeout {
			list = slices.Delete(list, 1, 2)
		}
		t.waits.lists[p] = list

		// Whole minutes up to the timeout, so that neither a healthy node nor a long outage causes writes.
		w := list[0]
		w.Waited = min(w.Waited.Truncate(time.Minute), timeout)
		if w.Waited > 0 {
			oldest = append(oldest, w)
		}
	}

	slices.SortFunc(oldest, func(a, b eventWait) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, f := range t.folds {
		own := slices.DeleteFunc(slices.Clone(oldest), func(w eventWait) bool { return !f.Consumes(w.Tenant, w.Part) })
		if !slices.Equal(own, f.Waits) {
			f.Waits = own
			f.changed = true
		}
	}
	return nil
}

func (e *eventWaits) age(steadyUS int64) {
	elapsed := time.Duration(steadyUS-e.steadyUS) * time.Microsecond
	e.steadyUS = steadyUS
	if elapsed < 0 || elapsed > maxRefreshGap {
		return
	}

	for _, list := range e.lists {
		for i := range list {
			list[i].Waited += elapsed
		}
	}
}

// adopt takes over the waits that an earlier or a concurrent process has stored. Two trackers on one database thereby
// agree on the oldest wait, and do not keep overwriting each other's.
func (e *eventWaits) adopt(stored []eventWait) {
	for _, w := range stored {
		switch list := e.lists[w.partition()]; {
		case len(list) == 0 || w.Seq < list[0].Seq:
			e.lists[w.partition()] = slices.Insert(list, 0, w)
		default:
			list[0].SinceUS = min(list[0].SinceUS, w.SinceUS)
			list[0].Waited = max(list[0].Waited, w.Waited)
		}
	}
}

// scan starts a wait in each partition that has shipped an event since the last scan.
func (e *eventWaits) scan(ctx context.Context, store *sqlite.Store, shipSeq int64) error {
	if e.scanned == shipSeq {
		return nil
	}

	latest := map[tenantPartition]int64{}
	err := sqlite.EachRow(ctx, store, "list shipped events", eventShipmentsQuery, []any{e.scanned},
		func(rows *sql.Rows) error {
			var tenant, run string
			var seq int64
			err := rows.Scan(&tenant, &run, &seq)
			p := tenantPartition{tenant, record.Partition(tenant, run)}
			latest[p] = max(latest[p], seq)
			return err
		})
	if err != nil {
		return err
	}

	for p, seq := range latest {
		list := e.lists[p]
		n := len(list)
		if n > 0 && seq <= list[n-1].Seq {
			continue
		}
		if n > 1 && list[n-2].Waited < waitSpacing {
			list = list[:n-1]
		}
		e.lists[p] = append(list, eventWait{Tenant: p.tenant, Part: p.part, Seq: seq, SinceUS: store.NowUS()})
	}

	e.scanned = shipSeq
	return nil
}

// confirmTimeout returns how long a wait may last. It returns 0 if no known fold consumes the shipment, or one has
// confirmed it.
func (t *Tracker) confirmTimeout(w *eventWait) (timeout time.Duration) {
	for _, f := range t.folds {
		switch {
		case f.seenUS == 0 || !f.Consumes(w.Tenant, w.Part):
		case f.Awaits(w.Tenant, w.Part, w.Seq):
			timeout = max(timeout, f.Timeout, timeoutRounds*f.Round, minConfirmTimeout)
		default:
			return 0
		}
	}
	return timeout
}

// overdueSince returns Status.OverdueUS.
func (t *Tracker) overdueSince(f *knownFold) int64 {
	for _, w := range f.Waits {
		if timeout := t.confirmTimeout(&w); timeout > 0 && w.Waited >= timeout {
			return w.SinceUS
		}
	}
	return 0
}

// pollRound converts the round in a poll to whole minutes, so that small changes cause no writes.
func pollRound(seconds int64) time.Duration {
	stated := time.Duration(min(seconds, int64(maxPollRound/time.Second))) * time.Second
	return max((stated + time.Minute - 1).Truncate(time.Minute), time.Minute)
}

// notePoll measures a fold's round, which other consumers do not state. The round is the shortest
// of the recent pauses between its requests for heads, so that outages do not lengthen it.
func (f *knownFold) notePoll(nowUS int64) {
	first := f.polledUS == 0
	pause := time.Duration(nowUS-f.polledUS) * time.Microsecond
	f.polledUS = nowUS
	if first || pause < minPollRound {
		return
	}

	f.pauses = append(f.pauses[max(0, len(f.pauses)+1-recentPauses):], pause)
	timeout := (timeoutRounds * slices.Min(f.pauses)).Round(time.Minute)
	if timeout <= minConfirmTimeout {
		timeout = 0
	}
	if len(f.pauses) > 1 && timeout != f.Timeout {
		f.Timeout = timeout
		f.changed = true
	}
}

// OverdueWarning returns one line about shipped events that no known fold has confirmed in time, or "" if there are
// none.
func OverdueWarning(folds []Status) string {
	var names []string
	var sinceUS int64
	for _, f := range folds {
		if f.OverdueUS != 0 {
			names = append(names, f.Name)
			sinceUS = min(cmp.Or(sinceUS, f.OverdueUS), f.OverdueUS)
		}
	}
	if len(names) == 0 {
		return ""
	}

	return fmt.Sprintf("shipped events have waited since %s for a confirmation from fold %s: "+
		"the fold is down, or a bridge or broker on the way does not deliver",
		time.UnixMicro(sinceUS).UTC().Format(time.RFC3339), strings.Join(names, " or "))
}

// Overdue returns the OverdueWarning of the last refresh. Before the first one, it reads the stored state.
func (t *Tracker) Overdue(ctx context.Context) string {
	t.mu.Lock()
	statuses, refreshed := t.statuses, t.refreshed
	t.mu.Unlock()

	if !refreshed {
		statuses, _ = Read(ctx, t.store) // Health reports a failure
	}
	return OverdueWarning(statuses)
}

func (t *Tracker) logOverdue(previous, current []Status) {
	switch warning := OverdueWarning(current); {
	case warning != "" && t.throttle.Allow("overdue"):
		t.log.Warn("no fold confirms the shipped events", "err", warning)
	case warning == "" && OverdueWarning(previous) != "":
		t.log.Info("no confirmation of a fold is overdue any more")
	}
}
