package query

import (
	"context"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// CheckBranch returns ErrNotFound unless the branch belongs to the run.
func CheckBranch(ctx context.Context, store *sqlite.Store, tenant, run, branch string) error {
	var found bool
	if err := store.Get(ctx, "SELECT EXISTS (SELECT 1 FROM branch WHERE ulid = ?3 AND run = ("+runID+"))", []any{tenant, run, branch}, &found); err != nil {
		return fmt.Errorf("look up branch %s: %w", branch, err)
	}
	if !found {
		return fmt.Errorf("%w: run %s has no branch %s", validate.ErrNotFound, run, branch)
	}
	return nil
}
