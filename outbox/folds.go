package outbox

import (
	"context"
	"log/slog"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/outbox/internal/folds"
)

// FoldTracker follows how far the known folds have confirmed the node's shipments, and warns of missing confirmations.
type FoldTracker = folds.Tracker

// FoldStatus is how far one known fold has confirmed the node's shipments.
type FoldStatus = folds.Status

// ErrUnknownFold means that the node knows no fold of the given name.
var ErrUnknownFold = folds.ErrUnknown

// FoldWarning returns one line about the folds that are losing records to retention or soon will, or "".
func FoldWarning(list []FoldStatus) string { return folds.RetentionWarning(list) }

// OverdueWarning returns one line about shipped events that no known fold has confirmed in time, or "".
func OverdueWarning(list []FoldStatus) string { return folds.OverdueWarning(list) }

// NewFoldTracker returns a tracker for the node that owns box. It does no I/O.
func NewFoldTracker(box *Outbox, log *slog.Logger) *FoldTracker {
	return folds.NewTracker(box.store, box.node, log.With("component", "outbox"))
}

// Folds returns the status of each known fold as stored, sorted by name. It writes nothing.
func (o *Outbox) Folds(ctx context.Context) ([]FoldStatus, error) {
	return folds.Read(ctx, o.store)
}

// ConfirmedCursors returns, for each partition of a tenant, the position up to which a fold has confirmed the node's
// shipments, as stored. It is the start of the current epoch if the fold is unknown or has confirmed nothing.
func (o *Outbox) ConfirmedCursors(
	ctx context.Context, fold, tenant string,
) (cursors [record.Partitions]control.Cursor, err error) {
	return folds.Cursors(ctx, o.store, o.node, fold, tenant)
}

// ForgetFold removes a known fold. It becomes known again if it sends another sync request.
func (o *Outbox) ForgetFold(ctx context.Context, name string) error {
	return folds.Forget(ctx, o.store, name)
}
