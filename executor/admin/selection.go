package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
)

// Selection selects inputs or records: the given Rows, the dead letters of a Run, or All dead letters of the tenant.
type Selection struct {
	Tenant string  // "": any
	Rows   []int64 // inbox.id, or outbox.id
	Run    string
	All    bool

	// SkipRefused skips those of the Rows that are refused or do not exist, instead of failing for all of them.
	SkipRefused bool
}

// Handled is the result of an action for one input or record. The ID of a record is branch/LSN.
type Handled struct {
	Row             int64
	Tenant, Run, ID string
	// Refused says why the row was skipped, with Selection.Run, All or SkipRefused. It is nil if the row was handled.
	Refused  *Refusal
	NoExpiry bool // Requeue removed an expiry that had passed
	Missing  bool // the row was skipped because it does not exist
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
func applyToSelection(
	ctx context.Context, store *sqlite.Store, which Selection, reason string, do operation, dead selector,
) (all []Handled, err error) {
	if err := validate.Reason(reason); err != nil {
		return nil, err
	}

	if len(which.Rows) > 0 {
		return idempotency.Write(ctx, store, func(ctx context.Context, tx *sqlite.Tx) ([]Handled, error) {
			return applyToRows(ctx, tx, which, reason, do)
		})
	}
	if which.Run == "" && !which.All {
		return nil, fmt.Errorf("%w selection: one of Rows, Run and All is required", validate.ErrInvalid)
	}

	var after Handled
	batch := func(ctx context.Context, tx *sqlite.Tx) ([]Handled, bool, error) {
		rows, err := dead(ctx, tx, which, after)
		if err != nil {
			return nil, false, err
		}

		some, err := applyToRows(ctx, tx, Selection{Tenant: which.Tenant, Rows: rows, SkipRefused: true}, reason, do)
		return append(all, some...), len(some) < batchSize, err
	}

	for {
		handled, err := idempotency.WriteBatch(ctx, store, batch)
		if err != nil {
			return all, err
		}
		if len(handled)-len(all) < batchSize {
			return handled, nil
		}

		all, after = handled, handled[len(handled)-1]
	}
}

// applyToRows applies do to each of which.Rows.
func applyToRows(ctx context.Context, tx *sqlite.Tx, which Selection, reason string, do operation) ([]Handled, error) {
	list := make([]Handled, 0, len(which.Rows))
	for _, row := range which.Rows {
		h, err := do(ctx, tx, which.Tenant, row, reason)

		refusal, refused := errors.AsType[*Refusal](err)
		switch {
		case which.SkipRefused && refused:
			h.Refused = refusal
		case which.SkipRefused && errors.Is(err, validate.ErrNotFound):
			h.Missing = true
			h.Refused = &Refusal{Row: row, Text: strings.TrimPrefix(err.Error(), validate.ErrNotFound.Error()+": ")}
		case err != nil:
			return nil, err
		}

		list = append(list, h)
	}
	return list, nil
}
