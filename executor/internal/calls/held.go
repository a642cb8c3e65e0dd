package calls

import (
	"context"
	"encoding/json"

	"postrider/internal/sqlite"
)

// heldSQL selects the calls that await approval only as a precaution. They lack needs_approval.
const heldSQL = "finished = 0 AND status = 'awaiting_approval' AND needs_approval = 0"

// Held is a call that Hold has stopped.
type Held struct {
	Row  int64
	Tool string
}

// Hold makes a pending call wait for an operator or for Release. The call keeps a user's confirmation.
func (c *Call) Hold(ctx context.Context, tx *sqlite.Tx) error {
	return c.change(ctx, tx, AwaitingApproval)
}

// ListHeld returns the held calls of all runs.
func ListHeld(ctx context.Context, store *sqlite.Store) ([]Held, error) {
	return sqlite.All(ctx, store, "list held calls", "SELECT id, tool FROM call INDEXED BY call_unfinished WHERE "+heldSQL,
		nil, func(h *Held) []any { return []any{&h.Row, &h.Tool} })
}

// Release makes those of the calls pending that are still held. If its tool needs approval, a call now waits for that.
func Release(ctx context.Context, tx *sqlite.Tx, held []Held, needsApproval func(tool string) bool) error {
	list, _ := json.Marshal(held) // numbers and strings always marshal
	return each(ctx, tx, func(c *Call) error {
		if !needsApproval(c.Tool) {
			return c.change(ctx, tx, Pending)
		}
		c.NeedsApproval = true
		c.Approved = false
		return c.save(ctx, tx)
	}, "SELECT id FROM call WHERE id IN (SELECT value ->> 'Row' FROM json_each(?)) AND "+heldSQL+" ORDER BY id", string(list))
}
