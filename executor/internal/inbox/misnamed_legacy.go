package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// DecodeMisnamed returns the input for a dead letter that version 0.1.0 stored, undecoded, because its topic did not
// give a valid run name. It returns nil for any other dead letter, and an error if the message is invalid. It writes
// nothing.
func DecodeMisnamed(tx *sqlite.Tx, dead Arrival, reason string) (*Arrival, error) {
	in, misnamed := ingress.DecodeMisnamed(dead.Agent, dead.Source, reason, dead.Data)
	if !misnamed || dead.Run != "" {
		return nil, nil
	}
	if fault := cmp.Or(in.Fault, validateInbound(&in)); fault != "" {
		return nil, errors.New(fault)
	}

	a := arrivalOf(&in)
	a.complete(tx, &in)
	return &a, nil
}

// Replace overwrites the content of a dead letter with the result of DecodeMisnamed. The row keeps its position in the
// order.
func Replace(ctx context.Context, tx *sqlite.Tx, row int64, a Arrival) error {
	_, _, err := tx.Exec(ctx, `UPDATE inbox SET
			run_name = ?,
			input_id = ?,
			type = ?,
			source = ?,
			correlation = ?,
			causation = ?,
			trace = ?,
			expires_us = ?,
			data = ?,
			attributes = ?,
			original_name = ?
		WHERE id = ?`,
		a.Run, a.ID, a.Type, a.Source, a.correlationID(), sqlite.NullIfZero(a.Causation), sqlite.NullIfZero(a.Trace),
		sqlite.NullIfZero(a.Expires), a.Data, sqlite.NullIfZero(a.Attributes), sqlite.NullIfZero(a.OriginalName), row)
	if err != nil {
		return fmt.Errorf("replace input %d: %w", row, err)
	}
	return nil
}
