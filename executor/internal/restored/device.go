package restored

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"postrider/internal/device"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/chain"
)

// DeviceRun is the run of a device that has taken no step since a restore.
type DeviceRun struct {
	ID           int64
	Tenant, Name string
}

// DeviceRuns lists the runs of an agent of devices whose state is still that of the backup. A device that has a hold or an
// unconfirmed command also has a timer, so Note has marked its run, and only its next step removes that mark.
func DeviceRuns(ctx context.Context, tx *sqlite.Tx, agent string) ([]DeviceRun, error) {
	return sqlite.All(ctx, tx, "list the restored runs of devices", `SELECT id, tenant, name
		FROM run
		WHERE agent = ? AND replay_us IS NOT NULL AND status NOT IN ('done', 'failed')
		ORDER BY id`,
		[]any{agent}, func(r *DeviceRun) []any { return []any{&r.ID, &r.Tenant, &r.Name} })
}

// voidQueuedHolds marks the holds that are pending in the backup. A device reads only the stored value, as its replay does.
func voidQueuedHolds(ctx context.Context, tx *sqlite.Tx) error {
	_, _, err := tx.Exec(ctx, `UPDATE inbox INDEXED BY inbox_pending SET void = ?
		WHERE consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL AND type = ? AND void IS NULL`,
		device.VoidRestored, device.TypeHold)
	if err != nil {
		return fmt.Errorf("void the holds of the backup: %w", err)
	}
	return nil
}

// Void is not 0 if the ordinary holds of a step are dropped. It is 1 in the step that consumes a timer, tick or input of
// the backup, and counts the steps that follow from that one at once: without input, or through a command.
//
// Unlike a restore mark, it never passes through a timer, a call or a device, so a loop soon holds again.
type Void int64

// maxVoid ends a loop that has none of those, such as a workflow that waits only in its functions.
const maxVoid = 16

// voidPrefix precedes the Void in inbox.void of a command that is not for a device.
const voidPrefix = device.VoidRestored + " "

// Following returns the Void of a step that follows at once.
func (v Void) Following() Void { return v.after(1) }

func (v Void) after(steps int64) Void {
	if v == 0 || v+Void(steps) > maxVoid {
		return 0
	}
	return v + Void(steps)
}

// OfCommand returns inbox.void for a command that the step sends without a delay.
func (v Void) OfCommand(toDevice bool) string {
	switch {
	case v != 0 && toDevice:
		return device.VoidRestored
	case v.Following() != 0:
		return voidPrefix + strconv.FormatInt(int64(v.Following()), 10)
	}
	return ""
}

// InputVoid returns the Void of the step that consumes an input, from its columns id and void.
func (r Restore) InputVoid(row int64, stored string) Void {
	if row <= r.lastInput || stored == device.VoidRestored {
		return 1
	}

	count, isCarried := strings.CutPrefix(stored, voidPrefix)
	if !isCarried {
		return 0
	}
	n, _ := strconv.ParseInt(count, 10, 64) // OfCommand has written it
	return Void(n)
}

var recentInputQuery = `SELECT c.step, i.id, COALESCE(i.void, '')
	FROM ` + chain.Steps.Range("?1", "?2 - 1 - ?3", "?2 - 1") + `
	CROSS JOIN inbox i ON i.id = c.input
	ORDER BY c.step DESC LIMIT 1`

// VoidWithoutInput returns the Void of a step without input, which has that number on the branch. mark is the run's.
func (r Restore) VoidWithoutInput(ctx context.Context, tx *sqlite.Tx, branch, step, mark int64) (Void, error) {
	if mark == 0 { // every void step has a mark
		return 0, nil
	}

	var inputStep, row int64
	var stored string
	err := tx.Get(ctx, recentInputQuery, []any{branch, step, maxVoid}, &inputStep, &row, &stored)
	if err == nil {
		return r.InputVoid(row, stored).after(step - inputStep), nil
	}

	var first int64 // the step that was next in the backup
	if errors.Is(err, sql.ErrNoRows) {
		err = tx.Get(ctx, "SELECT fork_step + 1 FROM branch WHERE id = ? AND reason IN ('restore', 'copy')",
			[]any{branch}, &first)
	}
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("find what has caused step %d of branch %d: %w", step, branch, err)
	}
	return Void(1).after(step - first), nil
}
