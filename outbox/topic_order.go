package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"postrider/internal/record"
)

// Drain returns the messages on one topic in commit order. A branch's turn stops before a message that has an unread
// predecessor on its topic, and passes to the predecessor's branch. So a turn yields records however many branches wait:
//
//	branch A    on(1)           off(3)        A's turn returns 1, passes to B for the event and 2, and returns 3
//	branch B        event on(2)
//
// No message waits for a PUBACK. The relay publishes in this order and commits a prefix of the acknowledgements, so the
// next session repeats a suffix of each topic. TestMessagesAgreeWithTheirModel.
//
// A branch that is on probation or damaged is overtaken after a while, because nobody may come to repair it.
// topic_supersede.go then keeps its messages from following the later ones.

const (
	// How long a topic waits for a stuck branch. A record that is not known to be rejected or damaged may be on probation
	// because of an outage, which should cost no message.
	rejectedWait = 30 * time.Second
	suspectWait  = 5 * time.Minute

	// maxWaitStep is the most that the time between two calls of Drain adds to a wait, so that an outage does not
	// count.
	maxWaitStep = 5 * time.Second
	recheckWait = time.Second // time between the calls of Drain while a record waits
)

// topicOrder is the part of a Cursor that orders messages. It outlasts sessions; see Cursor.Restart.
type topicOrder struct {
	topicIndex
	scanned int64                  // the index covers the positions up to this one
	stuck   map[int64]*stuckBranch // by branch

	// These fields describe one call of Drain.
	tenant   string
	pages    int                   // pages read for the index
	backlogs map[int64][]candidate // the results of runBacklogs
	stalled  map[int64]bool        // branches that got a turn for a waiting message, and could not use it
	recheck  bool                  // a record waits for something that may end without a commit
	stop     *series               // the series before which the last read stopped, or nil
}

// unindexed stands for the series of a message that the index has not reached.
var unindexed = &series{}

// stuckBranch is a branch that cannot get past a record.
type stuckBranch struct {
	lsn      int64
	rejected bool
	waited   time.Duration // how long other branches have waited for this one
	seenUS   int64         // steady time up to which waited is counted; 0: no branch has waited yet
	logged   bool
}

func (t *topicOrder) startDrain(tenant string) {
	t.tenant = tenant
	t.pages = 0
	t.recheck = false
	t.backlogs = nil
	t.stalled = nil
}

// stuckAt returns the entry for a branch whose next record is lsn.
func (t *topicOrder) stuckAt(branch, lsn int64) *stuckBranch {
	if s := t.stuck[branch]; s != nil && s.lsn == lsn {
		return s
	}

	if t.stuck == nil {
		t.stuck = map[int64]*stuckBranch{}
	}
	if len(t.stuck) >= 2*maxSeries { // Settle does not see the branches that end with a trial or are removed
		maps.DeleteFunc(t.stuck, func(id int64, _ *stuckBranch) bool { return t.branches[id] == nil })
	}
	t.stuck[branch] = &stuckBranch{lsn: lsn}
	return t.stuck[branch]
}

// Rejected reports that the broker has rejected a record from Suspect while it accepted others. The messages of other
// branches then wait less long for the record's branch.
func (c *Cursor) Rejected(it *Item) { c.order.stuckAt(it.Branch, it.LSN).rejected = true }

// ahead returns the first unread series that s has to wait for, or nil. s may be nil.
func (c *Cursor) ahead(s *series) *series {
	t := &c.order
	switch {
	case s == nil, s == unindexed && !t.full():
		return nil
	case s == unindexed: // the oldest messages make room
		return t.firstUnread(&t.all, c.branches)
	}

	if first := t.firstUnread(t.topics[s.topic], c.branches); first != s {
		return first
	}
	return nil
}

// lastInOrder returns the LSN up to which the index lets a branch return its next limit records after LSN from.
func (c *Cursor) lastInOrder(branch candidate, from int64, limit int) int64 {
	t := &c.order
	following := t.branches[branch.id][t.startedBy(branch.id, from):]
	for _, s := range following[:min(limit, len(following))] {
		if s.firstLSN > branch.exportable {
			break
		}
		if c.ahead(s) != nil {
			t.stop = s
			return s.firstLSN - 1
		}
	}
	return branch.exportable
}

// usesTopic reports whether the item is a message that will be published, and so has a place in its topic's order.
func (it *Item) usesTopic() bool { return it.Kind == record.Message && !it.Withheld }

// readInOrder is readTurn up to the first record that has to wait, for its topic or for the clock.
func (o *Outbox) readInOrder(
	ctx context.Context, after *Cursor, c candidate, from position, limit int, budget int64,
) ([]Item, error) {
	t := &after.order
	c.exportable = after.lastInOrder(c, from.lsn, limit)
	if c.exportable <= from.lsn {
		return nil, nil
	}
	items, err := o.readTurn(ctx, c, from, limit, budget)
	if err != nil {
		return nil, err
	}

	for i := range items {
		it := &items[i]
		if it.usesTopic() && it.ID > t.scanned {
			indexed, err := o.indexUpTo(ctx, after, it)
			if err != nil {
				return nil, err
			}
			c.exportable = after.lastInOrder(c, from.lsn, limit)
			if !indexed && it.LSN <= c.exportable {
				t.stop = unindexed
				t.recheck = true
				return items[:i], nil
			}
		}

		if it.LSN > c.exportable {
			return items[:i], nil
		}
		if _, known := o.CheckExpiry(it); !known {
			t.stop = nil
			t.recheck = true
			return items[:i], nil
		}
	}
	return items, nil
}

// turnHolder is a branch that has a turn, or has passed it on.
type turnHolder struct {
	candidate
	// wanted is the series for which the branch got the turn. It is nil if the turn is its own.
	wanted *series
	// stop is the branch's own series that has to wait, or nil.
	stop *series
}

// drainTurn gives a branch one turn, which it shares with the branches that its messages wait for. On error, it also
// returns the items that the cursor has already passed.
func (o *Outbox) drainTurn(
	ctx context.Context, c candidate, after *Cursor, limit int, budget int64,
) (items []Item, err error) {
	t := &after.order
	holders := []turnHolder{{candidate: c}} // each waits for the next

	for len(holders) > 0 {
		full := len(items) >= limit || budget <= 0
		if full && len(items) > 0 {
			break
		}

		h := &holders[len(holders)-1]
		if wanted := after.ahead(h.stop); wanted != nil {
			if holders, err = o.passTurn(ctx, after, holders, wanted); err != nil {
				return items, err
			}
			continue
		}

		t.stop = nil
		more, err := o.forQueue(h.queue).drainBranch(ctx, h.candidate, after, limit-len(items), budget)
		if err != nil {
			return items, err
		}
		budget -= sizeOf(more)
		if items == nil {
			items = more
		} else {
			items = append(items, more...)
		}

		h.stop = t.stop
		switch {
		case len(more) > 0 && (h.wanted != nil || h.stop == nil):
			holders = holders[:len(holders)-1]
		case len(more) > 0:
			h.stop = nil // the read may have ended earlier than that
		case after.ahead(h.stop) != nil: // the next round passes the turn on
		case h.wanted != nil && o.overtakes(after, h.candidate):
			t.remove(h.wanted)
			holders = holders[:len(holders)-1]
		default:
			t.stall(holders)
			return items, nil
		}
	}

	return items, nil
}

// stall notes that passing on a turn has yielded no record, so that this Drain does not retry it.
func (t *topicOrder) stall(holders []turnHolder) {
	for _, h := range holders[1:] {
		t.stalled[h.id], t.recheck = true, true
	}
}

// passTurn appends the branch that must be read next to reach a series, or removes the series from the index if it is
// no longer pending. It returns no holders if the turn is over.
func (o *Outbox) passTurn(ctx context.Context, after *Cursor, holders []turnHolder, s *series) ([]turnHolder, error) {
	t := &after.order
	backlogs, err := o.runBacklogs(ctx, t, s.branch)
	if err != nil {
		return nil, err
	}

	own := slices.IndexFunc(backlogs, func(c candidate) bool { return c.id == s.branch && c.queue == s.queue })
	pending := own >= 0 && backlogs[own].shipped < s.lastLSN && backlogs[own].exportable >= s.firstLSN
	switch {
	case !pending:
		t.remove(s)
		return holders, nil
	case backlogs[own].exportable < s.lastLSN: // a rewind has withheld the rest
		s.lastLSN = backlogs[own].exportable
		return holders, nil
	}

	next := backlogs[slices.IndexFunc(backlogs, func(c candidate) bool { return after.branches[c.id].lsn < c.exportable })]
	switch {
	case t.stalled[next.id], t.tenant != "" && next.tenant != t.tenant:
		t.stall(holders)
		return nil, nil
	case slices.ContainsFunc(holders, func(h turnHolder) bool { return h.id == next.id && h.queue == next.queue }):
		// A restore by version 0.3.0 kept the positions of retained messages only, which can contradict a branch's order.
		t.remove(s)
		return holders, nil
	}
	return append(holders, turnHolder{candidate: next, wanted: s}), nil
}

var runBacklogsQuery = perQueue(func(q *queue) string {
	return "SELECT " + q.columns + q.from + `
		WHERE b.run = (SELECT run FROM branch WHERE id = ?) AND b.shipped < b.exportable
		ORDER BY b.id`
})

// runBacklogs returns the backlogs of a branch's run, in the order in which the relay sends them.
func (o *Outbox) runBacklogs(ctx context.Context, t *topicOrder, branch int64) ([]candidate, error) {
	list, known := t.backlogs[branch]
	if known {
		return list, nil
	}

	for _, q := range []*queue{deviceQueue, branchQueue} {
		if !o.serves(q) {
			continue
		}
		more, err := o.forQueue(q).scanCandidates(ctx, runBacklogsQuery[q], branch)
		if err != nil {
			return nil, fmt.Errorf("list the backlogs of the run of branch %d: %w", branch, err)
		}
		list = append(list, more...)
	}

	if t.backlogs == nil {
		t.backlogs = map[int64][]candidate{}
		t.stalled = map[int64]bool{}
	}
	t.backlogs[branch] = list
	return list, nil
}

// overtakes counts the wait for a branch that has yielded no record, and reports whether the wait is over.
func (o *Outbox) overtakes(after *Cursor, c candidate) bool {
	nowUS := o.store.SteadyUS()
	damaged := nowUS < after.damaged[c.id]
	if !c.onProbation && !damaged {
		return false
	}

	s := after.order.stuckAt(c.id, max(c.shipped, after.branches[c.id].lsn)+1)
	if s.seenUS != 0 {
		s.waited += min(max(time.Duration(nowUS-s.seenUS)*time.Microsecond, 0), maxWaitStep)
	}
	s.seenUS = nowUS

	wait := suspectWait
	if s.rejected || damaged {
		wait = rejectedWait
	}
	if s.waited < wait {
		return false
	}
	if log := o.log.Load(); log != nil && !s.logged {
		s.logged = true
		log.Warn("a held branch no longer holds its topics; later messages of other runs overtake its own",
			"tenant", c.tenant, "run", c.run, "branch", c.ulid, "lsn", s.lsn)
	}
	return true
}
