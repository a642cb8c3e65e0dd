package ops

import (
	"context"
	"fmt"
	"slices"

	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/internal/sqlite"
)

// pastTense maps the actions on inputs and records to their results.
var pastTense = map[string]string{"requeue": "requeued", "drop": "dropped"}

// AllRefused returns an error if an action, which is "requeue" or "drop", has selected some items and refused all of them.
func AllRefused(action string, all []admin.Handled) error {
	if len(all) == 0 || slices.ContainsFunc(all, func(h admin.Handled) bool { return h.Refused == nil }) {
		return nil
	}
	return fmt.Errorf("none of the %d dead letters can be %s: %w", len(all), pastTense[action], all[0].Refused)
}

// HandledResult describes what an action did to one input or record.
func HandledResult(action string, h *admin.Handled) (result, note string) {
	switch {
	case h.Refused != nil:
		return "left", h.Refused.Text
	case h.NoExpiry:
		note = "its expiry time had passed and was removed"
	}
	return pastTense[action], note
}

// Handled returns an input or a record as requeue and drop list it.
func Handled(action string, h *admin.Handled) []byte {
	result, note := HandledResult(action, h)
	return Object("n", h.Row, "tenant", h.Tenant, "run", h.Run, "id", h.ID, "result", result, "note", note)
}

// ResumeAll is admin.ResumeAll for several agents, or for every agent if none is given. An error says how many runs were resumed
// before it, if any.
func ResumeAll(ctx context.Context, store *sqlite.Store, tenant string, agents []string, reason string) (resumed []admin.Resumed, err error) {
	if len(agents) == 0 {
		agents = []string{""}
	}
	for i := 0; i < len(agents) && err == nil; i++ {
		var some []admin.Resumed
		some, err = admin.ResumeAll(ctx, store, tenant, agents[i], reason)
		resumed = append(resumed, some...)
	}
	if err != nil && len(resumed) > 0 {
		err = fmt.Errorf("stopped after resuming %d runs: %w", len(resumed), err)
	}
	return resumed, err
}

// AuditEntry returns an operator action as audit lists it.
func AuditEntry(e *query.AuditEntry) []byte {
	return Object("id", e.ID, "at", timestampOrNull(e.AtUS), "action", e.Action, "subject", e.Subject, "detail", e.Detail)
}
