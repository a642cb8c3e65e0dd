package history

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/sqlite"
)

// ForkAll moves every run, including ~node, to a new branch that starts with postrider.branch.opened, followed by first. It
// forks at the head LSN instead of the last step's LSN, so every committed record stays exported. The runs keep their
// status.
func ForkAll(ctx context.Context, tx *sqlite.Tx, reason string, first ...record.Record) error {
	runs, err := liveHeads(ctx, tx)
	if err != nil {
		return err
	}
	for _, r := range runs {
		r.Reason = reason
		opened := record.BranchOpened{Parent: r.ulid, ForkStep: r.Step, ForkLSN: r.LSN, Reason: reason}
		event := record.Record{Kind: record.Event, Type: record.TypeBranchOpened, Data: opened.AppendData(nil), Occurred: tx.NowUS}
		if _, err := OpenBranch(ctx, tx, r.BranchStart, append([]record.Record{event}, first...)...); err != nil {
			return fmt.Errorf("fork run %d: %w", r.Run, err)
		}
	}
	return nil
}

// liveHead is the end of a run's live branch, as the start of a new branch.
type liveHead struct {
	BranchStart
	ulid string
}

func liveHeads(ctx context.Context, tx *sqlite.Tx) (list []liveHead, err error) {
	rows, err := tx.Query(ctx, `SELECT r.id, r.tenant, b.id, b.ulid, b.head_step, b.head_lsn, b.event_lsn, b.head_id
		FROM run r JOIN branch b ON b.id = r.live ORDER BY r.id`)
	if err != nil {
		return nil, fmt.Errorf("list runs: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var h liveHead
		if err := rows.Scan(&h.Run, &h.Tenant, &h.Parent, &h.ulid, &h.Step, &h.LSN, &h.EventLSN, &h.Checkpoint); err != nil {
			return nil, fmt.Errorf("list runs: %w", err)
		}
		list = append(list, h)
	}
	return list, rows.Err()
}
