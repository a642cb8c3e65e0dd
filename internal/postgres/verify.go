package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/record"
)

const (
	// maxDifferences limits the differences that a Comparison lists.
	maxDifferences = 100

	// maxSuspects limits the suspects that wait in memory to be confirmed.
	maxSuspects = 50_000
)

// The kinds of Difference.
const (
	kindMissing   = "missing"
	kindDifferent = "different"
	kindUndone    = "undone"
)

// Comparison is the result of Verify. Its counts are events. An event that has become visible twice may count twice.
type Comparison struct {
	Address      string       `json:"address"` // host, port and database
	Same         int64        `json:"same"`
	Marks        int64        `json:"marks"`         // the fold has only a mark, and PostgreSQL has the event
	Pending      int64        `json:"pending"`       // not the same, because of a change after the sink's cursor
	OnlyPostgres int64        `json:"only_postgres"` // pruned by the fold, or written by an earlier one
	Other        int64        `json:"other"`         // in partitions that this fold does not write
	Accepted     int64        `json:"accepted"`      // pruned and missing, and accepted in postrider.missing
	Deleted      int64        `json:"deleted"`       // held by the fold, but before the horizon and not the same
	Missing      int64        `json:"missing"`
	Different    int64        `json:"different"`
	Undone       int64        `json:"undone"`            // still in PostgreSQL
	Faults       int64        `json:"faults"`            // the sum of Missing, Different and Undone
	Inexact      bool         `json:"inexact,omitempty"` // Missing and Faults are upper bounds
	Differences  []Difference `json:"differences"`
}

// Difference is a range of LSNs with faults of one kind: "missing", "different" or "undone".
type Difference struct {
	Kind    string `json:"kind"`
	Tenant  string `json:"tenant"`
	Node    string `json:"node"`
	Run     string `json:"run"`
	Branch  string `json:"branch"`
	FromLSN int64  `json:"from_lsn"`
	ToLSN   int64  `json:"to_lsn"`
	Events  int64  `json:"events"`
	Inexact bool   `json:"inexact,omitempty"` // Events is an upper bound
}

// Verify compares a fold with PostgreSQL, in the partitions that the fold has claimed there. It changes neither, and both may be
// in use. It lists only the first differences.
//
// It replays the fold's updates against one snapshot of PostgreSQL. A mismatch is a fault only if no update after the snapshot's
// cursor touches the same events.
func Verify(ctx context.Context, f *fold.Fold, url string) (*Comparison, error) {
	c, err := connect(ctx, url, defaultTiming.timeout, nil)
	if err != nil {
		return nil, err
	}
	defer c.close()

	v := &verifier{fold: f, result: Comparison{Address: c.address, Differences: []Difference{}}}
	const begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; " + localSettings
	err = c.runTransaction(ctx, begin, func(ctx context.Context, tx pgx.Tx) error {
		for _, step := range []func(context.Context, pgx.Tx) error{
			currentSchema.require, v.readCursors, v.checkPolicies, v.compareUpdates, v.countOnlyPostgres,
		} {
			if err := step(ctx, tx); err != nil {
				return err
			}
		}
		return nil
	})

	if err == nil { // outside the snapshot, which lacks what the fold has written and pruned since
		c.timeout = time.Hour
		err = v.findLosses(ctx, c)
	}
	if err == nil {
		err = v.confirm(ctx)
	}

	if err != nil {
		return nil, fmt.Errorf("compare with PostgreSQL at %s: %w", v.result.Address, err)
	}
	return &v.result, nil
}

type verifier struct {
	fold     *fold.Fold
	claims   map[slot]claim
	written  map[slot]int64 // for the fold's own claims, the sequence number of the cursor
	horizon  horizon
	found    int64                     // rows of the snapshot that an update accounts for
	recorded map[branchKey][]shortfall // the losses in postrider.missing that no suspect accounts for
	suspects suspects
	result   Comparison
}

func (v *verifier) readCursors(ctx context.Context, tx pgx.Tx) error {
	claims, err := readClaims(ctx, tx, scope{"", allPartitions()})
	if err != nil {
		return err
	}
	if v.horizon, err = readHorizon(ctx, tx); err != nil {
		return err
	}

	v.claims, v.written = map[slot]claim{}, map[slot]int64{}
	for _, c := range claims {
		if v.claims[c.slot] = c; c.owner != v.fold.Name() {
			continue
		}
		v.written[c.slot], err = v.fold.CursorSeq(ctx, c.cursor)
		if err != nil && !errors.Is(err, fold.ErrForeignCursor) && !errors.Is(err, fold.ErrInvalidCursor) { // then the sink starts again at 0
			return err
		}
	}
	if len(v.written) == 0 {
		return fmt.Errorf("fold %s writes no partition of this database; see the table postrider.partitions", v.fold.Name())
	}
	return nil
}

func (v *verifier) checkPolicies(ctx context.Context, tx pgx.Tx) error {
	tenants := map[string]bool{}
	for own := range v.written {
		tenants[own.tenant] = true
	}
	for tenant := range tenants {
		if _, err := checkPolicies(ctx, tx, readAccess, tenant); err != nil {
			return err
		}
	}
	return nil
}

// writtenUpTo returns the sequence number up to which PostgreSQL has a run's updates. own is false if the fold does not write it.
func (v *verifier) writtenUpTo(tenant, run string) (seq int64, own bool) {
	p := record.Partition(tenant, run)
	latest := slot{"", p}
	if v.claims[slot{tenant, p}].token > v.claims[latest].token {
		latest.tenant = tenant
	}
	seq, own = v.written[latest]
	return seq, own
}

func (v *verifier) covers(tenant, run string) bool {
	_, own := v.writtenUpTo(tenant, run)
	return own
}

// eachPage visits the updates after seq, up to where the feed ended when it began.
func (v *verifier) eachPage(ctx context.Context, seq int64, visit func(*fold.UpdatePage) error) error {
	for end := int64(-1); end < 0 || seq < end; {
		page, err := v.fold.UpdatesAfter(ctx, seq, batchSize)
		if err != nil || page.Next == seq {
			return err
		}
		if seq = page.Next; end < 0 {
			end = page.Last
		}
		if err := visit(&page); err != nil {
			return err
		}
	}
	return nil
}

func (v *verifier) compareUpdates(ctx context.Context, tx pgx.Tx) error {
	counted := map[lsnRange]bool{} // the retractions that found rows; each rewind of a branch repeats the same range
	return v.eachPage(ctx, 0, func(page *fold.UpdatePage) error {
		var events []*fold.Event
		var pending []bool
		var undone []lsnRange
		for i := range page.Updates {
			u := &page.Updates[i]
			switch written, own := v.writtenUpTo(u.Tenant, u.Run); {
			case u.Op == fold.Retract && own:
				undone = append(undone, rangeOf(u))
			case own:
				encode(&u.Event)
				events, pending = append(events, &u.Event), append(pending, page.Seqs[i] > written)
			case u.Op == fold.Append:
				v.result.Other++
			}
		}

		if err := v.compareEvents(ctx, tx, events, pending); err != nil {
			return err
		}

		counts, err := queryRanges(ctx, tx, "SELECT count(*) FROM postrider.events e WHERE "+inRangeSQL, undone)
		if err != nil {
			return err
		}
		if len(counted) >= maxSuspects {
			clear(counted)
		}
		for i, n := range counts {
			if n > 0 && !counted[undone[i]] {
				v.found, counted[undone[i]] = v.found+n, true
				v.suspects.add(kindUndone, undone[i], n)
			}
		}

		return v.confirmIfFull(ctx)
	})
}

func (v *verifier) compareEvents(ctx context.Context, tx pgx.Tx, events []*fold.Event, pending []bool) error {
	matches, err := lookUp(ctx, tx, events)
	for i, m := range matches {
		if m != absent {
			v.found++
		}
		switch {
		case m == same:
			v.result.Same++
		case m == onlyMarkInFold:
			v.result.Marks++
		case v.horizon.excludes(events[i].Time.UnixMicro()):
			v.result.Deleted++
		case pending[i]:
			v.result.Pending++
		case m == absent:
			v.suspects.add(kindMissing, keyOf(events[i]), 1)
		default:
			v.suspects.add(kindDifferent, keyOf(events[i]), 1)
		}
	}
	return err
}

func (v *verifier) countOnlyPostgres(ctx context.Context, tx pgx.Tx) error {
	var tenant, run string
	var rows, total int64
	const query = "SELECT tenant, run, count(*) FROM postrider.events GROUP BY run, node, tenant"
	err := eachRow(ctx, tx, query, nil, []any{&tenant, &run, &rows}, func() {
		if v.covers(tenant, run) {
			total += rows
		}
	})
	if err != nil {
		return fmt.Errorf("count the rows of postrider.events: %w", err)
	}
	v.result.OnlyPostgres = max(total-v.found, 0)
	return nil
}

// findLosses looks for pruned events that PostgreSQL lacks. The fold's ranges do not reveal all of them: the fold may have
// forgotten the run, or the range begins before the horizon and has grown since. So postrider.missing counts too.
func (v *verifier) findLosses(ctx context.Context, c *conn) error {
	err := c.transact(ctx, func(ctx context.Context, tx pgx.Tx) (err error) {
		v.recorded, err = readMissing(ctx, tx, v.covers)
		return err
	})
	if err != nil {
		return err
	}

	err = v.fold.EachDatedRange(ctx, func(pruned []fold.DatedRange) error {
		return c.transact(ctx, func(ctx context.Context, tx pgx.Tx) error { return v.comparePruned(ctx, tx, pruned) })
	})
	if err != nil {
		return err
	}

	rest := slices.Concat(slices.Collect(maps.Values(v.recorded))...)
	slices.SortFunc(rest, func(a, b shortfall) int {
		return cmp.Or(cmp.Compare(a.tenant, b.tenant), cmp.Compare(a.run, b.run), cmp.Compare(a.node, b.node),
			cmp.Compare(a.branch, b.branch), cmp.Compare(a.from, b.from))
	})
	for _, m := range rest {
		v.suspects.addShortfall(m)
	}
	return nil
}

// addLoss counts a shortfall together with the recorded losses that overlap it, so that none counts twice.
func (v *verifier) addLoss(m shortfall) {
	found := m.lsnRange
	v.recorded[m.branchKey] = slices.DeleteFunc(v.recorded[m.branchKey], func(r shortfall) bool {
		if r.to < found.from || found.to < r.from {
			return false
		}
		if r.from < m.from || r.to > m.to { // the shortfall accounts for only a part of it
			m.from, m.to = min(m.from, r.from), max(m.to, r.to)
			m.missing, m.exact = min(m.missing+r.missing, m.to-m.from+1), false
		}
		return true
	})
	v.suspects.addShortfall(m)
}

func (v *verifier) comparePruned(ctx context.Context, tx pgx.Tx, pruned []fold.DatedRange) error {
	list, err := findShortfalls(ctx, tx, pruned, v.covers)
	if err != nil {
		return err
	}
	var ranges []lsnRange
	for _, m := range list {
		ranges = append(ranges, m.lsnRange)
	}
	accepted, err := queryRanges(ctx, tx, "SELECT coalesce(sum(e.missing), 0)::bigint FROM postrider.missing e WHERE e.accepted AND "+sameBranchSQL+
		" AND e.from_lsn BETWEEN r.from_lsn AND r.to_lsn", ranges)
	if err != nil {
		return err
	}
	for i, m := range list {
		if v.result.Accepted += min(accepted[i], m.missing); m.missing > accepted[i] {
			m.missing -= accepted[i]
			v.addLoss(m)
		}
	}
	return v.confirmIfFull(ctx)
}
