package postgres

import (
	"context"
	"math"

	"postrider/fold"
)

// suspect is a mismatch between a fold and PostgreSQL that a later update may explain.
type suspect struct {
	lsnRange
	kind      string
	events    int64
	inexact   bool // events is an upper bound
	explained bool
}

// suspects is a list of them, with indexes for the updates that touch one event and for those that touch a range.
type suspects struct {
	list     []*suspect
	byKey    map[lsnRange]*suspect
	byBranch map[branchKey][]*suspect
	wide     map[branchKey][]*suspect // the suspects with more than one LSN
}

func (s *suspects) add(kind string, r lsnRange, events int64) *suspect {
	if s.byKey == nil {
		s.byKey, s.byBranch, s.wide = map[lsnRange]*suspect{}, map[branchKey][]*suspect{}, map[branchKey][]*suspect{}
	}
	if x := s.byKey[r]; x != nil {
		return x
	}
	x := &suspect{lsnRange: r, kind: kind, events: events}
	s.list, s.byKey[r], s.byBranch[r.branchKey] = append(s.list, x), x, append(s.byBranch[r.branchKey], x)
	if r.from < r.to {
		s.wide[r.branchKey] = append(s.wide[r.branchKey], x)
	}
	return x
}

func (s *suspects) addShortfall(m shortfall) {
	s.add(kindMissing, m.lsnRange, m.missing).inexact = !m.exact
}

// explain marks the suspects that overlap an update.
func (s *suspects) explain(r lsnRange) {
	candidates := s.byBranch[r.branchKey]
	if r.from == r.to {
		candidates = s.wide[r.branchKey]
		if x := s.byKey[r]; x != nil {
			x.explained = true
		}
	}
	for _, x := range candidates {
		x.explained = x.explained || x.from <= r.to && r.from <= x.to
	}
}

func (v *verifier) confirmIfFull(ctx context.Context) error {
	if len(v.suspects.list) < maxSuspects {
		return nil
	}
	return v.confirm(ctx)
}

// confirm reads the updates that PostgreSQL's snapshot does not have, and counts each suspect as pending or as a fault.
func (v *verifier) confirm(ctx context.Context) error {
	if len(v.suspects.list) == 0 {
		return nil
	}
	start := int64(math.MaxInt64)
	for _, x := range v.suspects.list {
		written, _ := v.writtenUpTo(x.tenant, x.run)
		start = min(start, written)
	}
	err := v.eachPage(ctx, start, func(page *fold.UpdatePage) error {
		for i := range page.Updates {
			u := &page.Updates[i]
			if written, _ := v.writtenUpTo(u.Tenant, u.Run); page.Seqs[i] > written {
				v.suspects.explain(rangeOf(u))
			}
		}
		return nil
	})
	for _, x := range v.suspects.list {
		v.result.count(x)
	}
	v.suspects = suspects{}
	return err
}

func (c *Comparison) count(x *suspect) {
	switch {
	case x.explained:
		c.Pending += x.events
		return
	case x.kind == kindMissing:
		c.Missing += x.events
		c.Inexact = c.Inexact || x.inexact
	case x.kind == kindDifferent:
		c.Different += x.events
	default:
		c.Undone += x.events
	}
	if c.Faults += x.events; len(c.Differences) < maxDifferences {
		c.Differences = append(c.Differences,
			Difference{x.kind, x.tenant, x.node, x.run, x.branch, x.from, x.to, x.events, x.inexact})
	}
}
