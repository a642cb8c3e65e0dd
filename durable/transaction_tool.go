package durable

import (
	"context"
	"errors"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/runner"
	"postrider/internal/sqlite"
)

// NewTxTool declares a tool that acts only through a transaction. The call's result is committed with it, so the call has
// its effect exactly once, and is never uncertain.
//
// If f returns a [*Failure] or an [ErrConstraint], the transaction is rolled back and the call fails. After any other error
// or a panic, the call stays pending and is retried, and the node is degraded. f may therefore run more than once, and must
// have no other effect.
func NewTxTool[In, Out any](name string, f func(context.Context, *Tx, In) (Out, error)) Tool[In, Out] {
	return Tool[In, Out]{name: name, inTx: f}
}

// codeConstraint is the code of the Failure that matches ErrConstraint.
const codeConstraint = "sql_constraint"

// hostedTxTool is a tool of NewTxTool as the node calls it.
type hostedTxTool[In, Out any] struct{ hostedTool[In, Out] }

// Within returns the tool for the attempt that has a transaction.
func (h hostedTxTool[In, Out]) Within(begun runner.Transaction) agent.Tool {
	tx := begun.(*executor.Tx)

	bound := h.hostedTool
	bound.t.f = func(ctx context.Context, in In) (Out, error) {
		out, err := h.t.inTx(ctx, newTx(tx), in)
		if err == nil {
			err = tx.Check()
		}

		if errors.Is(err, ErrConstraint) && soleFailure(err) == nil {
			err = &Failure{Text: sqlite.DescribeConstraint(err), Code: codeConstraint}
		}
		return out, err
	}
	return bound
}

// errNeedsTransaction is the result of a tool of NewTxTool for a caller that has no transaction.
var errNeedsTransaction = &Failure{Text: "only a run can call a tool of NewTxTool", Final: true}
