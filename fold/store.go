package fold

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

const (
	// maxMalformed is how many malformed messages are kept; the counter goes on.
	maxMalformed = 1000
	// maxMalformedPayload is how much of each payload is kept, in bytes.
	maxMalformedPayload = 1024
	// maxCached bounds the memory for branch rows, about 400 bytes each.
	maxCached = 50_000
	// maxConflictLines bounds the Error lines of one batch; the last one says how many there were.
	maxConflictLines = 10
)

type branchName struct {
	node string
	key  record.BranchKey
}

// branchRow is what a record needs to know of its branch: that nothing of it is news.
type branchRow struct {
	id, epoch, gen int64
	run            int64
	last           int64 // LSN of an event of it that is held, mostly the newest
}

// Result of one batch. The sum of its numbers is the length of the batch.
type Result struct {
	Stored     int // under keys that were new
	Duplicates int // that were already there, byte for byte
	Conflicts  int // with other content than what was there; both are kept
	Marks      int // kept beside a record or another mark, or records that came in place of a mark; no conflict
	Malformed  int // set aside
	Told       int // no events: what nodes said of theirs
}

// conflict is one line for the log, written only once it is committed.
type conflict struct {
	at  branchName
	lsn int64
}

// batch is one run of Apply's unit: a unit may run twice, so all of it starts anew each time.
type batch struct {
	f         *Fold
	result    Result
	branches  map[branchName]*branchRow
	conflicts []conflict
	topic     string // of the first malformed message
	reason    error
}

// Apply stores a batch in one transaction: nil only after its fsync. An error means that nothing of the batch is
// stored, or that nobody can know (sqlite.ErrCommitUnknown): apply it again.
func (f *Fold) Apply(ctx context.Context, arrived []Arrived) (Result, error) {
	if len(arrived) == 0 {
		return Result{}, nil
	}
	var b *batch
	err := f.store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
		b = &batch{f: f, branches: map[branchName]*branchRow{}}
		return b.apply(ctx, tx, arrived)
	})
	if err != nil {
		return Result{}, fmt.Errorf("apply %d records: %w", len(arrived), err)
	}
	f.mu.Lock()
	if len(f.cached)+len(b.branches) > maxCached {
		clear(f.cached)
	}
	for name, row := range b.branches {
		f.cached[name] = *row
	}
	f.mu.Unlock()
	if b.result.Malformed > 0 && f.throttle.Allow("malformed") {
		f.log.Warn("messages were set aside: no events of their topic", "malformed", b.result.Malformed, "first_topic", b.topic, "err", b.reason)
	}
	f.metrics.count(b.result)
	for i, c := range b.conflicts[:min(len(b.conflicts), maxConflictLines)] {
		f.log.Error("one record came with two contents; both are kept, the smaller hash is shown", "node", c.at.node,
			"tenant", c.at.key.Tenant, "run", c.at.key.Run, "branch", c.at.key.Branch, "lsn", c.lsn, "conflict", i+1, "of", len(b.conflicts))
	}
	return b.result, nil
}

func (b *batch) apply(ctx context.Context, tx *sqlite.Tx, arrived []Arrived) error {
	for i := range arrived {
		a := &arrived[i]
		var opened record.BranchOpened
		err := a.Err
		if err == nil && a.control != nil {
			if err := applyControl(ctx, tx, a.control); err != nil {
				return fmt.Errorf("take in what came on %s: %w", a.Topic, err)
			}
			b.result.Told++
			continue
		}
		if err == nil {
			opened, err = validateEvent(&a.Record)
		}
		if err != nil {
			if err := b.storeMalformed(ctx, tx, a, err); err != nil {
				return fmt.Errorf("set aside a message on %s: %w", a.Topic, err)
			}
			continue
		}
		if err := b.store(ctx, tx, &a.Record, opened); err != nil {
			return fmt.Errorf("store LSN %d of %s: %w", a.Record.LSN, a.Record.Source(), err)
		}
	}
	if b.result.Duplicates == 0 {
		return nil
	}
	_, _, err := tx.Exec(ctx, "UPDATE meta SET duplicates = duplicates + ? WHERE id = 1", b.result.Duplicates)
	return err
}

func (b *batch) store(ctx context.Context, tx *sqlite.Tx, r *record.Record, opened record.BranchOpened) error {
	branch, err := b.branch(ctx, tx, r)
	if err != nil {
		return err
	}
	added, err := b.insert(ctx, tx, branch.id, r)
	if err != nil || !added {
		return err
	}
	switch {
	case r.LSN == 1:
		_, _, err = tx.Exec(ctx, "UPDATE branch SET known = 1 WHERE id = ?", branch.id)
	case opened.Parent != "":
		err = linkBranchFromEvent(ctx, tx, branch.id, r, opened)
	}
	if err == nil && r.IsMark() {
		err = retryLateMark(ctx, tx, branch.id, r.LSN)
	}
	if err == nil {
		err = b.checkPredecessor(ctx, tx, branch, r)
	}
	return err
}

// checkPredecessor queues a gap check unless the event before r is stored on the same branch.
func (b *batch) checkPredecessor(ctx context.Context, tx *sqlite.Tx, branch *branchRow, r *record.Record) error {
	held := r.PrevLSN == 0 || r.PrevLSN == branch.last
	if !held {
		err := tx.Get(ctx, "SELECT EXISTS (SELECT 1 FROM record WHERE branch = ? AND lsn = ? AND shown = 1)", []any{branch.id, r.PrevLSN}, &held)
		if err != nil {
			return err
		}
	}
	branch.last = r.LSN
	if held {
		return nil
	}
	return queueGapCheck(ctx, tx, branch.run)
}

// branch finds or makes the row of a record's branch and raises its epoch and gen, and the node's epoch, to the record's.
func (b *batch) branch(ctx context.Context, tx *sqlite.Tx, r *record.Record) (*branchRow, error) {
	name := branchName{r.Node, r.Key}
	row := b.branches[name]
	if row == nil {
		b.f.mu.Lock()
		known := b.f.cached[name]
		b.f.mu.Unlock()
		row = &known
	}
	if row.id == 0 || r.Epoch > row.epoch || r.Gen > row.gen {
		node, err := upsertNode(ctx, tx, r.Node, r.Epoch)
		if err != nil {
			return nil, err
		}
		if row.run, err = upsertRun(ctx, tx, r.Key.Tenant, r.Key.Run, node); err != nil {
			return nil, err
		}
		if row.id, err = upsertBranch(ctx, tx, row.run, r.Key.Branch, r.Epoch, r.Gen); err != nil {
			return nil, err
		}
		row.epoch, row.gen = max(row.epoch, r.Epoch), max(row.gen, r.Gen)
	}
	b.branches[name] = row
	return row, nil
}

// storeMalformed keeps a message that is not a valid event. It is acknowledged like the others, because a redelivery would
// fail in the same way.
func (b *batch) storeMalformed(ctx context.Context, tx *sqlite.Tx, a *Arrived, reason error) error {
	if b.result.Malformed++; b.reason == nil {
		b.topic, b.reason = a.Topic, reason
	}
	head := append([]byte{}, a.Payload[:min(len(a.Payload), maxMalformedPayload)]...)
	_, id, err := tx.Exec(ctx, "INSERT INTO malformed (topic, reason, at_us, size, payload) VALUES (?, ?, ?, ?, ?)",
		a.Topic, reason.Error(), tx.NowUS, len(a.Payload), head)
	if err != nil {
		return err
	}
	_, _, err = tx.Exec(ctx, "DELETE FROM malformed WHERE id <= ?", id-maxMalformed)
	return err
}
