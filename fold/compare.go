package fold

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
)

// Comparison says how what is held of a node agrees with what that node has made. As JSON it is the field "against" of
// `fold verify --against FILE -o json`.
type Comparison struct {
	Node        string       `json:"node"`
	Same        int64        `json:"same"`        // events with the same content and place on both sides
	Marks       int64        `json:"marks"`       // marks that stand here for dead letters of the node
	Pending     int64        `json:"pending"`     // events that the node has yet to ship
	Withheld    int64        `json:"withheld"`    // events that a rewind has kept it from shipping
	Removed     int64        `json:"removed"`     // events that are here and no longer there: by retention, or with their run
	Undone      int64        `json:"undone"`      // events of an earlier life of the node, which a restore has undone
	Faults      int64        `json:"faults"`      // all the rest
	Differences []Difference `json:"differences"` // the faults, at most maxFindings of them
}

// Difference is one fault. Kind is one of
//
//	missing  the node has shipped the event, and it is not here, or only a mark is
//	extra    the event is here, and the node never made it
//	content  what is held of the event is not what the node made: Detail says in what
//	lineage  a branch or an event has another place in the history: Detail says in what
type Difference struct {
	Kind   string `json:"kind"`
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	Branch string `json:"branch"`
	LSN    int64  `json:"lsn"` // 0: it is about the branch
	Detail string `json:"detail"`
}

// Compare compares the stored events of one node with that node's history, which visit feeds to the Comparer, as
// outbox.History does. Both sides are streamed, so memory use does not grow with them. includes selects the runs that this
// fold subscribes to. If the node is still shipping, events in flight count as missing.
func (f *Fold) Compare(ctx context.Context, includes func(tenant, run string) bool, visit func(c *Comparer) error) (*Comparison, error) {
	c := &Comparer{Comparison: Comparison{Differences: []Difference{}}, ctx: ctx, includes: includes}
	err := f.snapshot(ctx, func(tx *sql.Tx) error {
		c.tx = tx
		err := visit(c)
		if err == nil {
			err = c.skipBranches(func(record.BranchKey) bool { return true })
		}
		return errors.Join(err, c.close())
	})
	if err != nil {
		return nil, fmt.Errorf("compare: %w", err)
	}
	return &c.Comparison, nil
}

// Comparer walks what is held of a node beside what that node has made, both in the order of tenant, run and ULID, and within
// a branch from the newest event down. Its methods are those of outbox.Witness, which says when they are called.
type Comparer struct {
	Comparison
	ctx      context.Context // of Compare, which outlives it
	includes func(tenant, run string) bool
	tx       *sql.Tx
	epoch    int64         // the node's
	removed  record.Branch // the removed run that came last

	// What is held, each as far as it was walked: the next one, which is nil when there are no more.
	branches   *sql.Rows
	branch     *storedBranch
	eventsStmt *sql.Stmt
	events     *sql.Rows
	event      *record.Record

	nodeBranch *record.Branch // the node's branch that events is compared with; nil: the node has none
}

type storedBranch struct {
	id     int64
	known  bool
	record record.Branch // without what only the node knows
}

// Begin begins the snapshot of what is held.
func (c *Comparer) Begin(node string, epoch int64) (err error) {
	c.Node, c.epoch = node, epoch
	c.eventsStmt, err = c.tx.PrepareContext(c.ctx, "SELECT lsn, prevlsn, occurred_us, type, subject, data FROM record WHERE branch = ? AND shown = 1 ORDER BY lsn DESC")
	if err != nil {
		return err
	}
	// Without an epoch: only a child has spoken of it, and nothing is held.
	//nolint:rowserrcheck // nextBranch does
	c.branches, err = c.tx.QueryContext(c.ctx, `SELECT b.id, b.known, r.tenant, r.name, b.ulid, b.gen, b.epoch, coalesce(p.ulid, ''), b.fork_lsn,
			coalesce(b.id = (SELECT v.branch FROM live v WHERE v.run = r.id), 0)
		FROM run r JOIN branch b ON b.run = r.id LEFT JOIN branch p ON p.id = b.parent
		WHERE r.node = (SELECT id FROM node WHERE name = ?) AND b.epoch > 0 ORDER BY r.tenant, r.name, b.ulid`, node)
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
	if c.branch = nil; !c.branches.Next() {
		return c.branches.Err()
	}
	h := &storedBranch{}
	c.branch = h
	b := &h.record
	return c.branches.Scan(&h.id, &h.known, &b.Key.Tenant, &b.Key.Run, &b.Key.Branch, &b.Gen, &b.Epoch, &b.Parent, &b.ForkLSN, &b.Live)
}

func (c *Comparer) nextEvent() error {
	if c.event = nil; !c.events.Next() {
		return errors.Join(c.events.Err(), c.events.Close())
	}
	r := &record.Record{Kind: record.Event}
	c.event = r
	return c.events.Scan(&r.LSN, &r.PrevLSN, &r.Occurred, &r.Type, &r.Subject, &r.Data)
}

// enterBranch starts reading the events of the next stored branch.
func (c *Comparer) enterBranch() (h *storedBranch, err error) {
	h = c.branch
	if c.events, err = c.eventsStmt.QueryContext(c.ctx, h.id); err != nil { //nolint:rowserrcheck // nextEvent does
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
		if err == nil {
			err = c.skipEvents(&h.record, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// skipEvents accounts for the events of a branch after lsn that only the fold has.
func (c *Comparer) skipEvents(b *record.Branch, lsn int64) error {
	for c.event != nil && c.event.LSN > lsn {
		gone := c.nodeBranch == nil && c.removed.Key.Tenant == b.Key.Tenant && c.removed.Key.Run == b.Key.Run && b.Gen <= c.removed.Gen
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

// Branch compares a branch of the node, after those that come before it and that only this side has.
func (c *Comparer) Branch(b *record.Branch) error {
	err := c.skipBranches(func(held record.BranchKey) bool {
		return cmp.Or(cmp.Compare(held.Tenant, b.Key.Tenant), cmp.Compare(held.Run, b.Key.Run), cmp.Compare(held.Branch, b.Key.Branch)) < 0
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
	var held record.Branch
	if c.branch != nil && c.branch.record.Key == b.Key {
		h, err := c.enterBranch()
		if err != nil {
			return err
		}
		held = h.record
		if h.known && (held.Parent != b.Parent || held.ForkLSN != b.ForkLSN) {
			c.addDifference("lineage", b.Key, 0, "fork")
		}
		if held.Gen != b.Gen || held.Epoch != b.Epoch {
			c.addDifference("lineage", b.Key, 0, "generation")
		}
	}
	// The first record of a branch is an event, and says that the branch is live.
	if b.Live && b.Shipped > b.ForkLSN && !held.Live {
		c.addDifference("lineage", b.Key, 0, "another branch is live")
	}
	return nil
}

// Event compares an event of the node's current branch.
func (c *Comparer) Event(r *record.Record, dead bool) error {
	if c.nodeBranch == nil {
		return nil
	}
	if err := c.skipEvents(c.nodeBranch, r.LSN); err != nil {
		return err
	}
	if c.event == nil || c.event.LSN < r.LSN {
		switch {
		case r.LSN > c.nodeBranch.Exportable: // also if it was shipped before the rewind: the node does not send it again
			c.Withheld++
		case r.LSN <= c.nodeBranch.Shipped:
			c.addDifference("missing", r.Key, r.LSN, "")
		default:
			c.Pending++
		}
		return nil
	}
	held := c.event
	switch {
	case held.PrevLSN != r.PrevLSN:
		c.addDifference("lineage", r.Key, r.LSN, "prevlsn")
	case record.ContentHash(held) == record.ContentHash(r):
		c.Same++
	case held.IsMark() && dead:
		c.Marks++
	case held.IsMark():
		c.addDifference("missing", r.Key, r.LSN, "a mark stands in its place")
	default:
		c.addDifference("content", r.Key, r.LSN, differingField(held, r))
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
	if c.Faults++; len(c.Differences) < maxFindings {
		c.Differences = append(c.Differences, Difference{kind, key.Tenant, key.Run, key.Branch, lsn, detail})
	}
}
