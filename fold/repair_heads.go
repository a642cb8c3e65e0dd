package fold

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"postrider/internal/record/control"
	"postrider/internal/sqlite"
)

const (
	// headsPerPulse spreads a round of heads requests over time. 0.1.0 nodes drop requests beyond 256.
	headsPerPulse = 64
	// maxHeadsRetries is how often lost heads are requested again before that is left to the periodic request.
	maxHeadsRetries = 5
	headsRetryTicks = 2 // silence after which the first retry is sent; doubles with each retry

	// fullRoundsAfterConnect is the number of full rounds after the fold or a node has connected. Until the node has
	// received the fold's confirmations, it may rely on those of an earlier fold database with the same name.
	fullRoundsAfterConnect = 2
	fullRoundInterval      = 60 // rounds after which one is full in any case
)

// headsRequester asks the nodes how far they have shipped. It asks all nodes every AskEvery, when a new tenant appears,
// and after a repair. A node replies with one page, and the fold requests the next when it has stored that one, so that
// heads do not pile up at the broker.
//
// A full round sends the cursors of each partition. Most rounds instead send one check for each tenant
// (control.Sync.Check), whose size does not depend on the number of nodes.
type headsRequester struct {
	*requester
	lastRound time.Time
	queue     []partition                // requests to all nodes that have yet to be sent
	checks    []string                   // tenants whose check has yet to be sent
	covered   map[string]bool            // tenants that were queued in or since the last round
	announced map[string]map[string]bool // the tenants of each online node, from all parts of its birth message
	listings  map[listingKey]*listing

	rounds     int
	fullRounds int   // how many of the next rounds must be full
	connects   int64 // presenceTable.connects at the last round
	// legacy holds the sources whose node runs 0.1.0, and would answer a check with all of its heads.
	legacy map[nodeTenant]bool

	regroups     int64 // Fold.regroups when table undecided was last read
	undecidedDue bool  // a node has connected, or a round has begun, since then
}

type listingKey struct {
	partition
	node string
}

// listing is a node's reply that the fold has not stored completely.
type listing struct {
	asked      control.Cursor // the fold's cursor when it last made progress
	incomplete bool           // the last message showed that heads are outstanding; otherwise that is only possible
	paged      bool           // the node supports paging, which 0.1.0 does not
	retryAt    int            // tick
	retries    int
}

func newHeadsRequester(r *requester) headsRequester {
	return headsRequester{
		requester:  r,
		covered:    map[string]bool{},
		announced:  map[string]map[string]bool{},
		listings:   map[listingKey]*listing{},
		fullRounds: fullRoundsAfterConnect,
		legacy:     map[nodeTenant]bool{},
	}
}

func (r *headsRequester) observe(ctx context.Context, o observations) (err error) {
	last := map[listingKey]*control.Heads{}
	for _, c := range o.controls {
		switch {
		case c.heads != nil && !c.heads.Probe:
			key := listingKey{partition{c.topic.Tenant, c.topic.Part}, c.heads.Node}
			if earlier := last[key]; earlier == nil || !earlier.More || earlier.Seq < c.heads.Seq {
				last[key] = c.heads
			}
			if c.heads.DB == "" {
				r.legacy[nodeTenant{key.node, key.tenant}] = true
			}
		case c.birth != nil:
			r.observeBirth(c.birth)
		}
	}

	for key, h := range last {
		err = errors.Join(err, r.observeHeads(ctx, key, h))
	}
	return err
}

func (r *headsRequester) observeBirth(b *control.Birth) {
	if !b.Online || b.DB != "" {
		maps.DeleteFunc(r.legacy, func(src nodeTenant, _ bool) bool { return src.node == b.Node })
	}
	if !b.Online {
		delete(r.announced, b.Node)
		return
	}

	if r.announced[b.Node] == nil {
		r.undecidedDue = true
		r.announced[b.Node] = map[string]bool{}
	}

	for _, tenant := range b.Tenants {
		r.announced[b.Node][tenant] = true
		if b.DB == "" {
			r.legacy[nodeTenant{b.Node, tenant}] = true
		}
		if !r.lastRound.IsZero() && r.s.o.Tenant == "" {
			r.cover(tenant)
		}
	}
}

// observeHeads requests the page after h, and schedules a retry in case part of a reply is lost. Every fold receives
// every reply, so a page is requested only once for each position of the cursor.
func (r *headsRequester) observeHeads(ctx context.Context, key listingKey, h *control.Heads) error {
	cursor, err := r.s.fold.readHeadsCursor(ctx, key)
	if err != nil {
		return err
	}

	reached := cursor.Epoch > h.Epoch || cursor.Epoch == h.Epoch && cursor.Seq >= h.Seq
	covered := cursor.Node != "" && cursor.DB == h.DB && reached
	l := r.listings[key]
	if l == nil && covered && !h.More {
		return nil
	}

	progress := l == nil || l.asked != cursor
	if progress {
		l = &listing{asked: cursor}
		r.listings[key] = l
	}
	l.incomplete = h.More || !covered
	l.paged = h.DB != ""
	l.retryAt = r.tick + 1 + headsRetryTicks<<min(l.retries, maxHeadsRetries)

	if h.More && progress {
		return r.askNode(key, cursor)
	}
	return nil
}

func (r *headsRequester) askNode(key listingKey, cursor control.Cursor) error {
	m := control.Sync{Nodes: control.OnlyName(key.node), Paged: true}
	if cursor.Node != "" {
		m.After = []control.Cursor{cursor}
	}
	return r.send(key.tenant, key.part, m)
}

// onTick retries the listings that have stalled, and queues a round of requests if one is due or now is set.
func (r *headsRequester) onTick(ctx context.Context, now bool) (err error) {
	err = r.awaitUndecided(ctx)
	for key, l := range r.listings {
		if l.retryAt > r.tick || l.retries >= maxHeadsRetries {
			continue
		}

		l.retries++
		l.retryAt = r.tick + headsRetryTicks<<l.retries
		if !l.incomplete { // ask once, because the end of a page may have been lost
			delete(r.listings, key)
		}

		if l.paged {
			err = errors.Join(err, r.askNode(key, l.asked))
		} else if !slices.Contains(r.queue, key.partition) {
			r.queue = append(r.queue, key.partition)
		}
	}

	if now {
		r.lastRound = time.Time{}
		r.fullRounds = max(r.fullRounds, 1)
	}
	if r.queued() > 0 && !r.lastRound.IsZero() || time.Since(r.lastRound) < r.s.o.AskEvery {
		return err
	}
	return errors.Join(err, r.queueRound(ctx))
}

// awaitUndecided schedules a request for the heads that will tell which runs a restore has discarded.
func (r *headsRequester) awaitUndecided(ctx context.Context) error {
	regroups := r.s.fold.regroups.Load()
	if regroups == r.regroups && !r.undecidedDue {
		return nil
	}

	keys, err := r.s.fold.listUndecided(ctx)
	if err != nil {
		return err
	}

	own := newScope(r.s.o.Tenant, r.s.o.Partitions)
	for _, key := range keys {
		state, _ := r.s.presence.get(key.node)
		l := r.listings[key]
		retrying := l != nil && l.retries < maxHeadsRetries
		if !state.Online || !own.hasPartition(key.partition) || retrying {
			continue
		}

		cursor, err := r.s.fold.readHeadsCursor(ctx, key)
		if err != nil {
			return err
		}
		if cursor.Node == "" {
			// A cursor from an earlier epoch makes the node reply even if it has no runs left in the tenant.
			cursor = control.Cursor{Node: key.node, DB: state.DB, Epoch: max(state.Epoch-1, 0)}
		}
		r.listings[key] = &listing{asked: cursor, incomplete: true, paged: state.DB != "", retryAt: r.tick}
	}

	r.regroups = regroups
	r.undecidedDue = false
	return nil
}

// queueRound queues the requests for every tenant that is known from events or birth messages.
func (r *headsRequester) queueRound(ctx context.Context) error {
	tenants := []string{r.s.o.Tenant}
	if r.s.o.Tenant == "" {
		var err error
		if tenants, err = r.s.fold.Tenants(ctx, math.MaxInt); err != nil {
			return err
		}
		for _, announced := range r.announced {
			tenants = slices.AppendSeq(tenants, maps.Keys(announced))
		}
	}

	r.lastRound = time.Now()
	r.queue = nil
	r.checks = nil
	r.covered = map[string]bool{}
	r.undecidedDue = true
	if !r.nextRoundIsFull() {
		r.queueChecks(tenants)
	}

	for _, tenant := range tenants {
		r.cover(tenant)
	}
	return nil
}

// nextRoundIsFull counts a round. While the fold is degraded, its confirmations stay behind its cursors, and the nodes
// would repeat the heads between them at every check.
func (r *headsRequester) nextRoundIsFull() bool {
	if connects := r.s.presence.connects.Load(); connects != r.connects {
		r.connects = connects
		r.fullRounds = fullRoundsAfterConnect
	}

	r.rounds++
	repairing := r.s.monitor.health() != "" && !r.s.monitor.onlyLost.Load()
	full := r.fullRounds > 0 || r.rounds%fullRoundInterval == 0 || repairing
	r.fullRounds = max(r.fullRounds-1, 0)
	return full
}

// queueChecks queues a check for each tenant that has no 0.1.0 node. A check is answered with only one page, so
// the partitions with an unfinished listing also get a request with their cursors.
func (r *headsRequester) queueChecks(tenants []string) {
	needsCursors := map[string]bool{}
	for src := range r.legacy {
		needsCursors[src.tenant] = true
	}

	for _, tenant := range tenants {
		if !needsCursors[tenant] && !r.covered[tenant] {
			r.covered[tenant] = true
			r.checks = append(r.checks, tenant)
		}
	}

	unfinished := map[partition]bool{}
	for key, l := range r.listings {
		state, known := r.s.presence.get(key.node)
		if l.incomplete && r.covered[key.tenant] && (!known || state.Online) {
			unfinished[key.partition] = true
		}
	}
	r.queue = slices.AppendSeq(r.queue, maps.Keys(unfinished))
}

func (r *headsRequester) queued() int { return len(r.checks) + len(r.queue) }

// idle reports whether onTick has nothing to do until the next round.
func (r *headsRequester) idle() bool {
	for _, l := range r.listings {
		if l.retries < maxHeadsRetries {
			return false
		}
	}
	return r.queued() == 0 && !r.undecidedDue
}

func (r *headsRequester) cover(tenant string) {
	if r.covered[tenant] {
		return
	}

	r.covered[tenant] = true
	for _, part := range r.s.o.Partitions {
		r.queue = append(r.queue, partition{tenant, part})
	}
}

// sendQueued sends up to headsPerPulse of the queued requests.
func (r *headsRequester) sendQueued(ctx context.Context) error {
	checks := min(len(r.checks), headsPerPulse)
	for range checks {
		check := control.Sync{Check: uint16(newScope("", r.s.o.Partitions).parts)}
		if err := r.send(r.checks[0], r.s.o.Partitions[0], check); err != nil {
			return err
		}
		r.checks = r.checks[1:]
	}

	for range min(len(r.queue), headsPerPulse-checks) {
		p := r.queue[0]
		cursors, err := r.s.fold.listHeadsCursors(ctx, p)
		if err != nil {
			return err
		}

		// If the cursors of 0.1.0 nodes do not all fit, the last are left out. Nodes that are offline will not reply.
		offline := func(c control.Cursor) int {
			state, known := r.s.presence.get(c.Node)
			return int(bit(known && !state.Online))
		}
		slices.SortStableFunc(cursors, func(a, b control.Cursor) int { return offline(a) - offline(b) })

		if err := r.send(p.tenant, p.part, control.Sync{After: cursors, Paged: true}); err != nil {
			return err
		}
		r.queue = r.queue[1:]
	}
	return nil
}

const headsCursorSQL = `
	SELECT n.name, c.epoch, c.seq, c.db
	FROM cursor c
	JOIN node n ON n.id = c.node
	WHERE c.tenant = ? AND c.part = ?`

// listHeadsCursors returns the cursors of a partition. The nodes that have shipped the most come first.
func (f *Fold) listHeadsCursors(ctx context.Context, p partition) (list []control.Cursor, err error) {
	err = sqlite.EachRow(ctx, f.store, "list cursors", headsCursorSQL+" ORDER BY c.seq DESC", []any{p.tenant, p.part},
		func(rows *sql.Rows) error {
			var c control.Cursor
			err := rows.Scan(&c.Node, &c.Epoch, &c.Seq, &c.DB)
			list = append(list, c)
			return err
		})
	return list, err
}

// readHeadsCursor returns the zero cursor if the fold has none.
func (f *Fold) readHeadsCursor(ctx context.Context, key listingKey) (c control.Cursor, err error) {
	err = sqlite.EachRow(ctx, f.store, "read cursor", headsCursorSQL+" AND n.name = ?",
		[]any{key.tenant, key.part, key.node},
		func(rows *sql.Rows) error {
			return rows.Scan(&c.Node, &c.Epoch, &c.Seq, &c.DB)
		})
	return c, err
}
