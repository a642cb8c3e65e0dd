package fold

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
)

// Comparison is the result of comparing the fold's events with one node's database. Its JSON form is the "against"
// field in the output of `postrider fold verify --against FILE -o json`.
type Comparison struct {
	Node     string `json:"node"`
	Same     int64  `json:"same"`     // events with the same content and position on both sides
	Marks    int64  `json:"marks"`    // marks for events that the node dead-lettered or lost
	Pending  int64  `json:"pending"`  // events that the node has not shipped yet
	Withheld int64  `json:"withheld"` // events that the node will not ship because of a rewind
	// Removed counts the events that the node has since deleted, by retention, with their run or through damage.
	Removed     int64        `json:"removed"`
	Undone      int64        `json:"undone"`           // events from an earlier epoch that a restore has undone
	Other       int64        `json:"other,omitempty"`  // events from another database with the same node name
	Pruned      int64        `json:"pruned,omitempty"` // events that the fold had, and its retention has deleted
	Faults      int64        `json:"faults"`           // all other differences
	Differences []Difference `json:"differences"`      // the first 1,000 faults
}

// Difference is one fault found by the comparison of VerifyAgainst. Kind is one of:
//
//	missing  the node shipped the event, but the fold does not have it or has only a mark
//	extra    the fold has an event that the node never committed
//	content  the two sides have different content; Detail names the first field that differs
//	lineage  a branch or an event has a different position in the history; Detail describes the difference
type Difference struct {
	Kind   string `json:"kind"`
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	Branch string `json:"branch"`
	LSN    int64  `json:"lsn"` // 0 if the difference concerns the branch itself
	Detail string `json:"detail"`
}

// VerifyAgainst is Verify, and also compares the stored events of one node with that node's history, which visit feeds to
// the Comparer, as outbox.History does. Both results come from one snapshot, so they agree even while the fold is running.
//
// Both sides are streamed, so memory use is bounded. includes selects the runs that this fold subscribes to. If the node is
// still shipping, events in flight count as missing.
func (f *Fold) VerifyAgainst(
	ctx context.Context, includes func(tenant, run string) bool, visit func(c *Comparer) error,
) (v *Verification, c *Comparison, err error) {
	err = f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		// The comparison comes first, because the snapshot must start in Comparer.Begin.
		c, err = compareIn(ctx, tx, includes, visit)
		if err != nil {
			return err
		}

		v, err = verifyIn(ctx, tx)
		return err
	})
	return v, c, err
}

func compareIn(
	ctx context.Context, tx *sql.Tx, includes func(tenant, run string) bool, visit func(c *Comparer) error,
) (*Comparison, error) {
	c := &Comparer{Differences: []Difference{}, ctx: ctx, includes: includes, tx: tx}
	err := visit(c)
	if err == nil {
		err = c.skipBranches(func(record.BranchKey) bool { return true })
	}

	if err = errors.Join(err, c.close()); err != nil {
		return nil, fmt.Errorf("compare: %w", err)
	}
	return &c.Comparison, nil
}

// Comparer merges the fold's events with a node's history. Both are ordered by tenant, run and branch ULID, and within
// a branch from the newest event to the oldest. Comparer implements outbox.Witness, which defines the order of the
// calls.
type Comparer struct {
	Comparison
	ctx      context.Context // the context of VerifyAgainst, which outlives the Comparer
	includes func(tenant, run string) bool
	tx       *sql.Tx
	epoch    int64         // the node's epoch
	db       string        // the node's database ID
	epochs   [2]int64      // earlier epochs that the node is known to have had
	removed  record.Branch // the most recently reported removed run
	expired  string        // the greatest ID of a branch that has expired on the node

	// The fold's side of the merge. branch and event are the next unread rows, or nil when no rows are left.
	branches   *sql.Rows
	branch     *storedBranch
	eventsStmt *sql.Stmt
	events     *sql.Rows
	event      *record.Record

	pruned []prunedRange // the pruned ranges of the branch that events is from, newest first

	nodeBranch *record.Branch // the node's branch that events is compared with; nil if the node does not have it
}

type storedBranch struct {
	id      int64
	known   bool
	pruned  bool          // retention has deleted some of its events
	foreign bool          // belongs to another database
	record  record.Branch // the fields that only the node knows are zero
}

// Identify implements outbox.Identifier.
func (c *Comparer) Identify(db string, firstEpoch, backupEpoch int64) {
	c.db = db
	c.epochs = [2]int64{firstEpoch, backupEpoch}
}

// Expired implements outbox.ExpiryWitness.
func (c *Comparer) Expired(branch string) { c.expired = branch }

// Begin starts reading a snapshot of the events that the fold has stored for node.
func (c *Comparer) Begin(node string, epoch int64) (err error) {
	c.Node, c.epoch = node, epoch
	c.eventsStmt, err = c.tx.PrepareContext(c.ctx, `
		SELECT lsn, prevlsn, occurred_us, type, subject, data
		FROM record
		WHERE branch = ? AND shown = 1
		ORDER BY lsn DESC`)
	if err != nil {
		return err
	}

	// A branch with epoch 0 has only been named as a parent and has no stored events.
	//nolint:rowserrcheck // nextBranch checks Err
	c.branches, err = c.tx.QueryContext(c.ctx, `
		SELECT
			b.id,
			b.known,
			`+lastPrunedSQL+` > 0,
			r.tenant,
			r.name,
			b.ulid,
			b.gen,
			b.epoch,
			coalesce(p.ulid, ''),
			b.fork_lsn,
			b.known AND EXISTS (SELECT 1 FROM head h WHERE h.branch = b.id),
			e.owner <> ?2
				AND NOT EXISTS (
					SELECT 1
					FROM epoch o
					WHERE o.node = e.node
						AND o.owner = e.owner
						AND o.epoch IN (?3, ?4, ?5)
						AND (?2 = '' OR o.owner LIKE '`+unnamedOwner+`%')
				)
		FROM run r
		JOIN branch b ON b.run = r.id
		CROSS JOIN epoch e ON e.node = r.node AND e.db = b.db AND e.epoch = b.epoch
		LEFT JOIN branch p ON p.id = b.parent
		WHERE r.node = (SELECT id FROM node WHERE name = ?1) AND b.epoch > 0
		ORDER BY r.tenant, r.name, b.ulid`,
		node, c.db, epoch, c.epochs[0], c.epochs[1])
	if err != nil {
		return err
	}

	return c.nextBranch()
}

func (c *Comparer) close() error {
	var errs []error
	if c.events != nil {
		errs = append(errs, c.events.Close())
	}
	if c.branches != nil {
		errs = append(errs, c.branches.Close())
	}
	if c.eventsStmt != nil {
		errs = append(errs, c.eventsStmt.Close())
	}
	return errors.Join(errs...)
}

func (c *Comparer) nextBranch() error {
	c.branch = nil
	if !c.branches.Next() {
		return c.branches.Err()
	}

	h := &storedBranch{}
	c.branch = h
	b := &h.record
	return c.branches.Scan(&h.id, &h.known, &h.pruned, &b.Key.Tenant, &b.Key.Run, &b.Key.Branch,
		&b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &b.Live, &h.foreign)
}

func (c *Comparer) nextEvent() error {
	c.event = nil
	if !c.events.Next() {
		return errors.Join(c.events.Err(), c.events.Close())
	}

	r := &record.Record{Kind: record.Event}
	c.event = r
	return c.events.Scan(&r.LSN, &r.PrevLSN, &r.Occurred, &r.Type, &r.Subject, &r.Data)
}

// enterBranch starts reading the events of the next stored branch.
func (c *Comparer) enterBranch() (h *storedBranch, err error) {
	h = c.branch
	if h.pruned {
		if c.pruned, err = readPruned(c.ctx, c.tx, h.id); err != nil {
			return nil, err
		}
	}

	c.events, err = c.eventsStmt.QueryContext(c.ctx, h.id) //nolint:rowserrcheck // nextEvent checks Err
	if err != nil {
		return nil, err
	}
	return h, errors.Join(c.nextEvent(), c.nextBranch())
}

// skipBranches finishes the current branch, then accounts for the branches that only the fold has.
func (c *Comparer) skipBranches(before func(record.BranchKey) bool) error {
	if c.nodeBranch != nil {
		if err := c.skipEvents(c.nodeBranch, 0); err != nil {
			return err
		}
		c.nodeBranch = nil
	}

	for c.branch != nil && before(c.branch.record.Key) {
		h, err := c.enterBranch()
		if err != nil {
			return err
		}

		for h.foreign && c.event != nil {
			c.Other++
			if err := c.nextEvent(); err != nil {
				return err
			}
		}
		if err := c.skipEvents(&h.record, 0); err != nil {
			return err
		}
	}
	return nil
}

// skipEvents accounts for the events of a branch after lsn that only the fold has.
func (c *Comparer) skipEvents(b *record.Branch, lsn int64) error {
	for c.event != nil && c.event.LSN > lsn {
		removed := c.removed.Key.Tenant == b.Key.Tenant && c.removed.Key.Run == b.Key.Run && b.Gen <= c.removed.Gen
		gone := c.nodeBranch == nil && (removed || b.Key.Branch <= c.expired)
		switch {
		case gone, c.event.LSN <= b.Gone, b.Cut && c.event.LSN > b.HeadLSN:
			c.Removed++
		case b.Epoch < c.epoch && c.event.LSN > b.HeadLSN:
			c.Undone++
		default:
			c.addDifference("extra", b.Key, c.event.LSN, "")
		}

		if err := c.nextEvent(); err != nil {
			return err
		}
	}
	return nil
}

// Branch compares one branch of the node. It first accounts for the branches that sort before b and exist only in the
// fold.
func (c *Comparer) Branch(b *record.Branch) error {
	err := c.skipBranches(func(folded record.BranchKey) bool {
		return cmp.Or(
			cmp.Compare(folded.Tenant, b.Key.Tenant),
			cmp.Compare(folded.Run, b.Key.Run),
			cmp.Compare(folded.Branch, b.Key.Branch),
		) < 0
	})
	if err != nil {
		return err
	}

	if b.Key.Branch == "" {
		c.removed = *b
		return nil
	}
	if !c.includes(b.Key.Tenant, b.Key.Run) {
		if c.branch != nil && c.branch.record.Key == b.Key {
			return c.nextBranch()
		}
		return nil
	}

	c.nodeBranch = b
	c.pruned = nil
	var folded record.Branch
	if c.branch != nil && c.branch.record.Key == b.Key {
		h, err := c.enterBranch()
		if err != nil {
			return err
		}

		folded = h.record
		forkDiffers := folded.Parent != b.Parent || folded.ForkLSN != b.ForkLSN
		if h.known && forkDiffers {
			c.addDifference("lineage", b.Key, 0, "fork")
		}
		if folded.Gen != b.Gen || folded.Epoch != b.Epoch {
			c.addDifference("lineage", b.Key, 0, "generation")
		}
	}

	// The first record of a branch is an event that makes the branch live, so once it is shipped the fold must agree.
	// Only the first branch of NodeRun starts with a command, so the fold may not know that branch yet.
	unknownNodeRun := b.Key.Run == record.NodeRun && b.Parent == "" && folded.Key != b.Key
	shippedAsLive := b.Live && b.Shipped > b.ForkLSN
	if shippedAsLive && !folded.Live && !unknownNodeRun {
		detail := "another branch is live"
		if folded.Key.Branch == "" {
			detail = "the fold does not have this branch"
		}
		c.addDifference("lineage", b.Key, 0, detail)
	}
	return nil
}

// Event compares one event of the branch last passed to Branch. If dead is true, the fold may have a mark in its place.
func (c *Comparer) Event(r *record.Record, dead bool) error {
	if c.nodeBranch == nil {
		return nil
	}
	if err := c.skipEvents(c.nodeBranch, r.LSN); err != nil {
		return err
	}

	for len(c.pruned) > 0 && c.pruned[0].lo > r.LSN {
		c.pruned = c.pruned[1:]
	}

	if c.event == nil || c.event.LSN < r.LSN {
		switch {
		case len(c.pruned) > 0 && c.pruned[0].hi >= r.LSN:
			c.Pruned++
		case r.LSN > c.nodeBranch.Exportable:
			// The node will not resend the event, even if it was shipped before the rewind.
			c.Withheld++
		case r.LSN <= c.nodeBranch.Shipped:
			c.addDifference("missing", r.Key, r.LSN, "")
		default:
			c.Pending++
		}
		return nil
	}

	folded := c.event
	// A record that was withheld before a restore may have taken the key of an event that a rollback had lost.
	mayBeUndone := r.LSN > max(c.nodeBranch.Shipped, c.nodeBranch.Exportable) && c.nodeBranch.Epoch < c.epoch
	switch {
	case mayBeUndone && (folded.PrevLSN != r.PrevLSN || record.ContentHash(folded) != record.ContentHash(r)):
		c.Withheld++
		c.Undone++
	case r.IsMark() && !folded.IsMark(): // the node lost the event in a damaged database after it had shipped it
		c.Removed++
	case r.IsMark():
		c.Marks++
	case folded.PrevLSN != r.PrevLSN:
		c.addDifference("lineage", r.Key, r.LSN, "prevlsn")
	case record.ContentHash(folded) == record.ContentHash(r):
		c.Same++
	case folded.IsMark() && dead:
		c.Marks++
	case folded.IsMark():
		c.addDifference("missing", r.Key, r.LSN, "the fold has a mark instead of the event")
	default:
		c.addDifference("content", r.Key, r.LSN, differingField(folded, r))
	}

	return c.nextEvent()
}

// differingField names the first field in which two records differ.
func differingField(a, b *record.Record) string {
	switch {
	case a.Type != b.Type:
		return "type"
	case a.Subject != b.Subject:
		return "subject"
	case a.Occurred != b.Occurred:
		return "time"
	}
	return "data"
}

func (c *Comparer) addDifference(kind string, key record.BranchKey, lsn int64, detail string) {
	c.Faults++
	if len(c.Differences) < maxFindings {
		c.Differences = append(c.Differences, Difference{kind, key.Tenant, key.Run, key.Branch, lsn, detail})
	}
}
