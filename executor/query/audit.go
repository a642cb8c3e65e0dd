package query

import (
	"context"
	"math"

	"postrider/internal/sqlite"
)

// AuditEntry is one operator action.
type AuditEntry struct {
	ID      int64 // grows with each action
	AtUS    int64
	Action  string // such as rewind, resume, requeue, drop, remove or approve
	Subject string // the run, input, record or call that was affected
	Detail  string // the operator's reason, and any further details

	// Operator is the name of the admin token that asked for the action. It is empty for a token without a name, the
	// command line and the Go API.
	Operator string
}

// Audit lists at most limit operator actions of all tenants, newest first. It starts below the ID before, or at the
// newest action if before is 0.
func Audit(ctx context.Context, store *sqlite.Store, before int64, limit int) ([]AuditEntry, error) {
	if before == 0 {
		before = math.MaxInt64
	}

	return sqlite.All(ctx, store, "read audit log", `SELECT
			id, at_us, action, subject, COALESCE(detail, ''), COALESCE(operator, '')
		FROM audit
		WHERE id < ?
		ORDER BY id DESC
		LIMIT ?`,
		[]any{before, max(limit, 0)},
		func(e *AuditEntry) []any { return []any{&e.ID, &e.AtUS, &e.Action, &e.Subject, &e.Detail, &e.Operator} })
}
