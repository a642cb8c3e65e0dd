package node

import (
	"context"
	"log/slog"

	"postrider/outbox"
)

// newFoldTracker returns the tracker of a database's known folds, and registers its metrics and health check with http.
func newFoldTracker(db *database, log *slog.Logger, http *httpServer) *outbox.FoldTracker {
	folds := outbox.NewFoldTracker(outbox.New(db.store, db.id.Name), log)
	http.metrics.MustRegister(folds)
	http.watch("retention", func(context.Context) (string, error) { return folds.Health(), nil })
	return folds
}
