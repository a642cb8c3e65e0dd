package outbox

import (
	"context"
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// NewFoldTracker returns a tracker for the node that owns box. It does no I/O.
func NewFoldTracker(box *Outbox, log *slog.Logger) *FoldTracker {
	return newFoldTracker(box.store, box.node, log.With("component", "outbox"))
}

// Folds returns the status of each known fold as stored, sorted by name. It writes nothing.
func (o *Outbox) Folds(ctx context.Context) ([]FoldStatus, error) {
	return readFolds(ctx, o.store)
}

// ConfirmedCursors returns, for each partition of a tenant, the position up to which a fold has confirmed the node's
// shipments, as stored. It is the start of the current epoch if the fold is unknown or has confirmed nothing.
func (o *Outbox) ConfirmedCursors(
	ctx context.Context, fold, tenant string,
) (cursors [record.Partitions]control.Cursor, err error) {
	return foldCursors(ctx, o.store, o.node, fold, tenant)
}

// ForgetFold removes a known fold. It becomes known again if it sends another sync request.
func (o *Outbox) ForgetFold(ctx context.Context, name string) error {
	return forgetFold(ctx, o.store, name)
}
