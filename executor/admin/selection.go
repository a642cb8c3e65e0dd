package admin

import (
	"context"
	"errors"
	"fmt"

	"postrider/executor/internal/validate"
	"postrider/internal/sqlite"
)

// Selection names inputs, or records: Rows, or all dead letters of a Run, or All of the tenant's.
type Selection struct {
	Tenant string  // "": any
	Rows   []int64 // inbox.id, or outbox.id
	Run    string
	All    bool
}

// Handled is an input that an operator did something with, or a record, whose ID is branch/LSN.
type Handled struct {
	Row             int64
	Tenant, Run, ID string
	Refused         *Refusal // of Run and All: why it was left as it is; nil: it was not
	NoExpiry        bool     // Requeue: it was too late for it, which no longer counts
}

// Refusal is an ErrConflict: what was asked for cannot be done with an input.
type Refusal struct {
	Row   int64
	Text  string
	Helps string // what there is to do instead: resume or reopen its run, or drop it; "": nothing
}

func (r *Refusal) Error() string { return validate.ErrConflict.Error() + ": " + r.Text }

func (r *Refusal) Unwrap() error { return validate.ErrConflict }

// operatorBatch bounds one transaction of a selection that may be of any size: steps wait for it.
const operatorBatch = 200

// operation handles one. With a Refusal it has changed nothing.
type operation func(ctx context.Context, tx *sqlite.Tx, tenant string, row int64, reason string) (Handled, error)

// selector lists the next dead letters of a selection, at most operatorBatch.
type selector func(ctx context.Context, tx *sqlite.Tx, which Selection, after Handled) ([]int64, error)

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
		return nil, fmt.Errorf("%w inputs: none are named", validate.ErrInvalid)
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
		if all, more = append(all, some...), len(some) == operatorBatch; more {
			after = some[len(some)-1]
		}
	}
	return all, nil
}
