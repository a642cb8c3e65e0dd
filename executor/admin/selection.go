package admin

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Selection selects inputs or records: the given Rows, the dead letters of a Run, or All dead letters of the tenant.
type Selection struct {
	Tenant string  // "": any
	Rows   []int64 // inbox.id, or outbox.id
	Run    string
	All    bool
}

// Handled is the result of an action for one input or record. The ID of a record is branch/LSN.
type Handled struct {
	Row             int64
	Tenant, Run, ID string
	Refused         *Refusal // with Selection.Run or All: why the row was skipped; nil: it was handled
	NoExpiry        bool     // Requeue removed an expiry that had passed
}

// Refusal is an ErrConflict: the action cannot be applied to an input or record.
type Refusal struct {
	Row   int64
	Text  string
	Helps string // the action to try instead: "resume", "reopen" or "drop"; "": none
}

// Error describes the conflict.
func (r *Refusal) Error() string { return validate.ErrConflict.Error() + ": " + r.Text }

// Unwrap returns ErrConflict.
func (r *Refusal) Unwrap() error { return validate.ErrConflict }

// batchSize limits the rows per transaction for a selection of unknown size, because steps wait for that transaction.
const batchSize = 200

// operation handles one row. If it returns a Refusal, it has changed nothing.
type operation func(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error)

// selector lists the next dead letters of a selection, at most batchSize.
type selector func(ctx context.Context, tx *sqlite.Tx, which Selection, after Handled) ([]int64, error)

// applyToSelection applies do to the given rows in one transaction, or to the selected dead letters in batches.
func applyToSelection(ctx context.Context, store *sqlite.Store, which Selection, reason string, do operation, dead selector) (all []Handled, err error) {
	if err := validate.Reason(reason); err != nil {
		return nil, err
	}
	if len(which.Rows) > 0 {
		err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			all = all[:0]
			for _, row := range which.Rows {
				h, err := do(ctx, tx, which.Tenant, row, reason)
				if err != nil {
					return err
				}
				all = append(all, h)
			}
			return nil
		})
		return all, err
	}
	if which.Run == "" && !which.All {
		return nil, fmt.Errorf("%w selection: one of Rows, Run and All is required", validate.ErrInvalid)
	}
	var after Handled
	for more := true; more; {
		var some []Handled
		err := store.Write(ctx, func(ctx context.Context, tx *sqlite.Tx) error {
			rows, err := dead(ctx, tx, which, after)
			if err != nil {
				return err
			}
			some = make([]Handled, 0, len(rows))
			for _, row := range rows {
				h, err := do(ctx, tx, which.Tenant, row, reason)
				if refusal, ok := errors.AsType[*Refusal](err); ok {
					h.Refused, err = refusal, nil
				}
				if err != nil {
					return err
				}
				some = append(some, h)
			}
			return nil
		})
		if err != nil {
			return all, err
		}
		if all, more = append(all, some...), len(some) == batchSize; more {
			after = some[len(some)-1]
		}
	}
	return all, nil
}
