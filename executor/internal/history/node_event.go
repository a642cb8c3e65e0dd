package history

import (
	"context"

	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// AppendNodeEvent appends an event after the head of ~node. A fold learns where a branch starts from its first record,
// and receives no commands. If the run has only those so far, the event therefore opens a new branch.
func AppendNodeEvent(ctx context.Context, tx *sqlite.Tx, head outbox.Head, event record.Record) error {
	if head.LSN == 0 || head.EventLSN > 0 {
		_, err := Append(ctx, tx, head, 0, []record.Record{event})
		return err
	}

	live, err := readBranch(ctx, tx, "WHERE b.id = ?", head.Branch)
	if err != nil {
		return err
	}
	return forkAtHead(ctx, tx, live, "report", []record.Record{event})
}
