package history

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ForkAll moves every run, including ~node, to a new branch that starts with postrider.branch.opened, followed by
// first. It forks at the head LSN instead of the last step's LSN, so every committed record stays exported. The runs
// keep their status.
func ForkAll(ctx context.Context, tx *sqlite.Tx, reason string, first ...record.Record) error {
	return eachLiveBranch(ctx, tx, func(live *branchRow) error { return forkAtHead(ctx, tx, live, reason, first) })
}

func forkAtHead(ctx context.Context, tx *sqlite.Tx, b *branchRow, reason string, first []record.Record) error {
	_, err := fork(ctx, tx, BranchStart{
		Run:        b.run,
		Tenant:     b.tenant,
		Parent:     b.Branch,
		Step:       b.headStep,
		LSN:        b.LSN,
		EventLSN:   b.EventLSN,
		Checkpoint: b.headID,
		Reason:     reason,
	}, first)
	return err
}

// fork opens a child branch that starts with postrider.branch.opened, followed by first.
func fork(ctx context.Context, tx *sqlite.Tx, at BranchStart, first []record.Record) (outbox.Head, error) {
	opened := record.BranchOpened{ForkStep: at.Step, ForkLSN: at.LSN, Reason: at.Reason}
	if err := tx.Get(ctx, "SELECT ulid FROM branch WHERE id = ?", []any{at.Parent}, &opened.Parent); err != nil {
		return outbox.Head{}, fmt.Errorf("read branch %d: %w", at.Parent, err)
	}

	event := record.Record{
		Kind:     record.Event,
		Type:     record.TypeBranchOpened,
		Data:     opened.AppendData(nil),
		Occurred: tx.NowUS,
	}
	return OpenBranch(ctx, tx, at, append([]record.Record{event}, first...)...)
}

// branchRow is a row of table branch.
type branchRow struct {
	outbox.Head
	run, gen, parent    int64
	tenant, reason      string
	forkStep, forkLSN   int64
	headStep, headID    int64
	shipped, exportable int64
}

// readBranch reads the first branch b that the clause selects. It returns nil if there is none.
func readBranch(ctx context.Context, tx *sqlite.Tx, clause string, args ...any) (*branchRow, error) {
	var b branchRow
	err := tx.Get(ctx, `SELECT
			b.id,
			b.head_lsn,
			b.event_lsn,
			b.tail_id,
			b.head_bytes,
			b.run,
			b.gen,
			COALESCE(b.parent, 0),
			b.tenant,
			COALESCE(b.reason, ''),
			b.fork_step,
			b.fork_lsn,
			b.head_step,
			b.head_id,
			b.shipped,
			b.exportable
		FROM branch b `+clause+` LIMIT 1`,
		args,
		&b.Branch, &b.LSN, &b.EventLSN, &b.TailID, &b.Bytes, &b.run, &b.gen, &b.parent, &b.tenant, &b.reason,
		&b.forkStep, &b.forkLSN, &b.headStep, &b.headID, &b.shipped, &b.exportable)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read branch: %w", err)
	}

	return &b, nil
}

// eachLiveBranch calls visit with the live branch of each run, until ctx ends.
func eachLiveBranch(ctx context.Context, tx *sqlite.Tx, visit func(live *branchRow) error) error {
	for run := int64(0); ctx.Err() == nil; {
		live, err := readBranch(ctx, tx, "JOIN run r ON r.live = b.id WHERE r.id > ? ORDER BY r.id", run)
		if err != nil {
			return err
		}
		if live == nil {
			return nil
		}

		run = live.run
		if err := visit(live); err != nil {
			return fmt.Errorf("fork run %d: %w", run, err)
		}
	}
	return context.Cause(ctx)
}
