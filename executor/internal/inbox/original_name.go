package inbox

import (
	"context"
	"fmt"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// An input brings the original name of its run. The name is stored with the run, or with the input while that has no run,
// and travels to another node in the command's attributes. It is no part of any key or hash, so two copies of an input may
// differ in it.

// RunText returns the original name of the input's run, or "" if the input has none.
func (a *Arrival) RunText() string {
	if a.OriginalName != "" {
		return a.OriginalName
	}
	return record.ReadOriginalName(a.Run, a.Attributes)
}

// attributesToSend returns the attributes of the command that carries the input to another node. The name and then the
// types count toward limit, the maximum size of the data, and are left out if they do not fit. They therefore never make a
// command too large.
func (a *Arrival) attributesToSend(limit int) string {
	named := a.attributesWithName(limit)
	return ingress.FitTypes(named, limit-len(a.Data)-(len(named)-len(a.Attributes)))
}

// LosesTypes reports whether the input has types that are too large for another node.
func (a *Arrival) LosesTypes(limit int) bool {
	return a.attributesToSend(limit) != a.attributesWithName(limit)
}

func (a *Arrival) attributesWithName(limit int) string {
	if a.OriginalName == "" || record.ReadOriginalName(a.Run, a.Attributes) != "" {
		return a.Attributes
	}

	named := record.WithOriginalName(a.Attributes, a.OriginalName)
	if len(a.Data)+len(named)-len(a.Attributes) > limit {
		return a.Attributes
	}
	if _, err := ingress.ParseAttributes(named); err != nil { // the receiver would reject them
		return a.Attributes
	}
	return named
}

// learnName gives the input's original name to an existing run that has none.
func learnName(ctx context.Context, tx *sqlite.Tx, run int64, a *Arrival) error {
	name := a.RunText()
	if name == "" {
		return nil
	}

	_, _, err := tx.Exec(ctx, "UPDATE run SET original_name = ? WHERE id = ? AND original_name IS NULL", name, run)
	if err != nil {
		return fmt.Errorf("store the original name of run %s: %w", a.Run, err)
	}
	return nil
}
