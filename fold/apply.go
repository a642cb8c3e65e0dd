package fold

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	// maxMalformed is how many malformed messages are kept. Older ones are deleted but still counted.
	maxMalformed = 1000
	// maxMalformedPayload is how much of each payload is kept, in bytes.
	maxMalformedPayload = 1024
	// maxConflictLines limits how many conflicts are logged per batch. Each line includes the total for the batch.
	maxConflictLines = 10
)

// Result counts the messages of one call of Apply by outcome. A message that holds a batch of events counts once for each.
type Result struct {
	Stored     int // events and marks stored under a new key
	Duplicates int // events and marks that were already stored with the same content, or have been pruned
	Conflicts  int // events whose key holds an event with different content; both are kept
	Marks      int // marks added under an existing key, and events that replaced a mark; these are not conflicts
	Malformed  int // invalid messages, stored in the malformed table
	Told       int // control messages from nodes
}

// conflict identifies a conflict to log after the batch has committed.
type conflict struct {
	at  branchName
	lsn int64
}

// batch is the state of one execution of Apply's write unit. A unit may run more than once, so each execution starts
// with a new batch.
type batch struct {
	f         *Fold
	feed      *feedWriter
	result    Result
	branches  map[branchName]*branchRow
	epochs    map[epochKey]bool // rows that table epoch is known to have
	regrouped map[int64]string  // names of the nodes whose databases may have changed
	nodes     map[string]nodeRow
	conflicts []conflict
	missing   map[int64][]int64 // by run, the LSNs of events that were found missing
	suspects  map[int64]bool    // runs to search for losses
	lost      []Finding         // losses that this batch has found
	returned  []string          // nodes whose retirement has ended

	// The log names only the first malformed message of a batch, with this topic and reason.
	topic  string
	reason error
}

// Apply stores a batch of messages in one transaction, and returns a nil error only after the commit is synced to disk.
// After an error, either nothing was stored or the outcome is unknown (sqlite.ErrCommitUnknown). In both cases, apply
// the batch again.
//
// That is safe because Apply is idempotent: insertOnce, in apply_dedup.go, inserts each event under its key. If the key
// exists, the event is a duplicate, which is only counted, or a conflict. [Arrive] parses the messages.
func (f *Fold) Apply(ctx context.Context, arrived []Arrived) (Result, error) {
	if len(arrived) == 0 {
		return Result{}, nil
	}

	var b *batch
	err := f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) (err error) {
		if b, err = f.beginBatch(ctx, tx); err != nil {
			return err
		}

		for _, a := range unpack(arrived) {
			switch opened, invalid := a.validate(); {
			case invalid != nil:
				if err := b.storeMalformed(ctx, tx, a, invalid); err != nil {
					return fmt.Errorf("store malformed message on %s: %w", a.Topic, err)
				}
			case a.control != nil:
				if err := b.applyControl(ctx, tx, a); err != nil {
					return fmt.Errorf("apply control message on %s: %w", a.Topic, err)
				}
			default:
				if err := b.applyEvent(ctx, tx, a, opened); err != nil {
					return fmt.Errorf("store LSN %d of %s: %w", a.Record.LSN, a.Record.Source(), err)
				}
			}
		}

		return b.finish(ctx, tx)
	})
	if err != nil {
		return Result{}, fmt.Errorf("apply %d records: %w", len(arrived), err)
	}

	f.spans.update(b.feed)
	f.cacheBranches(b)
	f.reportBatch(ctx, b)
	return b.result, nil
}

// applyEvent stores an event unless it is a duplicate, and then what a new event tells about its run.
func (b *batch) applyEvent(ctx context.Context, tx *sqlite.Tx, a *Arrived, opened record.BranchOpened) error {
	r := &a.Record
	branch, err := b.branch(ctx, tx, r, a.resent || r.LSN > 1)
	if err != nil {
		return err
	}

	a.added, err = b.insertOnce(ctx, tx, branch, r)
	if err != nil {
		return err
	}

	// Only a restored node may supersede events. A branch.opened event confirms the end of its parent, which is older.
	restored := r.Confirmed > r.Epoch
	confirmsParent := r.Confirmed > 0 && opened.Parent != ""
	if restored || confirmsParent {
		if err := b.confirm(ctx, tx, branch, r, opened); err != nil {
			return err
		}
	}
	if !a.added {
		return nil
	}

	if err := b.updateLineage(ctx, tx, branch, r, opened); err != nil {
		return err
	}
	if r.Type == record.TypeRunStarted {
		if err := storeOriginalName(ctx, tx, branch.run, record.ReadOriginalName(r.Key.Run, r.Data)); err != nil {
			return err
		}
	}
	if err := storeFailure(ctx, tx, branch, r); err != nil {
		return err
	}
	if r.IsMark() {
		if err := retryLateMark(ctx, tx, branch.id, r.LSN); err != nil {
			return err
		}
	}
	return b.checkPredecessor(ctx, tx, branch, a)
}

// updateLineage records the start of a branch, or the restore, that a new event reports.
func (b *batch) updateLineage(
	ctx context.Context, tx *sqlite.Tx, branch *branchRow, r *record.Record, opened record.BranchOpened,
) error {
	switch {
	case r.LSN == 1:
		if _, _, err := tx.Exec(ctx, "UPDATE branch SET known = 1 WHERE id = ? AND known = 0", branch.id); err != nil {
			return err
		}
		return b.placed(ctx, tx, branch)
	case opened.Parent != "":
		return b.linkBranchFromEvent(ctx, tx, branch, r, opened)
	case r.Type == record.TypeNodeRestored:
		if restored, invalid := record.ParseNodeRestored(r.Data); invalid == nil {
			return b.addRestore(ctx, tx, branch.node, r.Epoch, restored.BackupEpoch)
		}
	}
	return nil
}

// checkPredecessor queues a gap check unless the event before a is stored on the same branch.
func (b *batch) checkPredecessor(ctx context.Context, tx *sqlite.Tx, branch *branchRow, a *Arrived) error {
	r := &a.Record
	stored := r.PrevLSN == 0 || r.PrevLSN == branch.last
	if !stored {
		err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM record WHERE branch = ? AND lsn = ? AND shown = 1)",
			[]any{branch.id, r.PrevLSN}, &stored)
		if err != nil {
			return err
		}
	}

	a.afterGap = !stored
	a.outOfOrder = r.LSN < branch.last
	branch.last = r.LSN
	if stored {
		return nil
	}

	b.suspectLoss(branch.run, r.PrevLSN)
	return queueGapCheck(ctx, tx, branch.run)
}

// storeMalformed keeps a message that is not a valid event. It is acknowledged like the others, because a redelivery
// would fail in the same way.
func (b *batch) storeMalformed(ctx context.Context, tx *sqlite.Tx, a *Arrived, reason error) error {
	if a.position > 0 {
		reason = fmt.Errorf("event %d of a batch: %w", a.position, reason)
	}

	b.result.Malformed++
	if b.reason == nil {
		b.topic, b.reason = a.Topic, reason
	}

	head := append([]byte{}, a.Payload[:min(len(a.Payload), maxMalformedPayload)]...)
	_, id, err := tx.Exec(ctx, "INSERT INTO malformed (topic, reason, at_us, size, payload) VALUES (?, ?, ?, ?, ?)",
		a.Topic, reason.Error(), tx.NowUS, len(a.Payload)+a.discarded, head)
	if err != nil {
		return err
	}

	_, _, err = tx.Exec(ctx, "DELETE FROM malformed WHERE id <= ?", id-maxMalformed)
	return err
}

func (f *Fold) beginBatch(ctx context.Context, tx *sqlite.Tx) (*batch, error) {
	feed, err := f.beginFeed(ctx, tx)
	return &batch{
		f:         f,
		feed:      feed,
		branches:  map[branchName]*branchRow{},
		epochs:    map[epochKey]bool{},
		regrouped: map[int64]string{},
		nodes:     map[string]nodeRow{},
		missing:   map[int64][]int64{},
		suspects:  map[int64]bool{},
	}, err
}

// finish counts the duplicates of a batch, and brings the change feed and the losses up to date.
func (b *batch) finish(ctx context.Context, tx *sqlite.Tx) error {
	if n := b.result.Duplicates; n > 0 {
		if _, _, err := tx.Exec(ctx, "UPDATE meta SET duplicates = duplicates + ? WHERE id = 1", n); err != nil {
			return err
		}
	}

	if err := b.feed.finish(ctx, tx); err != nil {
		return err
	}
	return b.updateLosses(ctx, tx)
}

// reportBatch updates the metrics for a committed batch, and logs its problems.
func (f *Fold) reportBatch(ctx context.Context, b *batch) {
	if b.result.Malformed > 0 && f.throttle.Allow("malformed") {
		f.log.Warn("skipped malformed messages",
			"malformed", b.result.Malformed, "first_topic", b.topic, "err", b.reason)
	}
	f.metrics.count(b.result)
	f.logLosses(b.lost)
	for _, node := range b.returned {
		f.log.Warn("a retired node has returned; monitoring and repair resume", "node", node)
	}

	for node, name := range b.regrouped {
		err := f.reportRegrouped(ctx, node, name)
		if err != nil && ctx.Err() == nil && f.throttle.Allow("databases") {
			f.log.Warn("cannot count the databases of each node", "err", err)
		}
	}

	for i, c := range b.conflicts[:min(len(b.conflicts), maxConflictLines)] {
		f.log.Error("conflicting content for one record; keeping both versions and showing the smaller hash",
			"node", c.at.node, "tenant", c.at.key.Tenant, "run", c.at.key.Run, "branch", c.at.key.Branch, "lsn", c.lsn,
			"conflict", i+1, "of", len(b.conflicts))
	}
}
