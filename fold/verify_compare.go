package fold

import (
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

// Difference is one fault found by Compare. Kind is one of:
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

// Compare compares the stored events of one node with that node's history, which visit feeds to the Comparer, as
// outbox.History does. Both sides are streamed, so memory use is bounded. includes selects the runs that this
// fold subscribes to. If the node is still shipping, events in flight count as missing.
func (f *Fold) Compare(
	ctx context.Context, includes func(tenant, run string) bool, visit func(c *Comparer) error,
) (*Comparison, error) {
	var c *Comparison
	err := f.snapshot(ctx, func(tx *sql.Tx) (err error) {
		c, err = compareIn(ctx, tx, includes, visit)
		return err
	})
	return c, err
}

// VerifyAgainst is Verify and Compare on one snapshot, so that their results agree even while the fold is running.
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
	c := &Comparer{Comparison: Comparison{Differences: []Difference{}}, ctx: ctx, includes: includes, tx: tx}
	err := visit(c)
	if err == nil {
		err = c.skipBranches(func(record.BranchKey) bool { return true })
	}

	if err = errors.Join(err, c.close()); err != nil {
		return nil, fmt.Errorf("compare: %w", err)
	}
	return &c.Comparison, nil
}
