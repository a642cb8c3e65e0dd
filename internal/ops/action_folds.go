package ops

import (
	"context"
	"errors"

	"postrider/executor"
	"postrider/fold"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ForgetFold removes a fold from a node's known folds.
type ForgetFold struct{ Name string }

// Do applies the request, and returns the fold's name.
func (r ForgetFold) Do(ctx context.Context, store *sqlite.Store) (string, error) {
	err := outbox.New(store, "").ForgetFold(ctx, r.Name)
	return r.Name, suggestIf(err, outbox.ErrUnknownFold, Remedy{Advice: ListFolds})
}

// AcceptLosses makes a fold accept the loss of a node's missing events.
type AcceptLosses struct{ Node string }

// Do applies the request.
func (r AcceptLosses) Do(ctx context.Context, f *fold.Fold) (fold.Accepted, error) {
	accepted, err := f.Accept(ctx, r.Node)
	return accepted, suggestIf(err, fold.ErrUnknownNode, Remedy{Advice: VerifyFold})
}

// RetireNode makes a fold stop monitoring a node.
type RetireNode struct{ Node string }

// Do applies the request. A node that may be running is an executor.ErrConflict.
func (r RetireNode) Do(ctx context.Context, f *fold.Fold) (fold.Retirement, error) {
	retirement, err := f.Retire(ctx, r.Node)
	switch {
	case errors.Is(err, fold.ErrNodeOnline):
		remedy := Remedy{Advice: StopNode}
		_, subscribed, readErr := f.FindNodes(ctx, fold.NodeFilter{Name: r.Node, MaxChecks: 1}, "", 1)
		if readErr == nil && !subscribed {
			remedy.Advice = StartFold
		}
		err = &remedyError{sameTextError{err, executor.ErrConflict}, remedy}
	case errors.Is(err, fold.ErrUnknownNode):
		err = &remedyError{sameTextError{err, executor.ErrNotFound}, Remedy{Advice: ListNodes}}
	}
	return retirement, err
}

// StopNodeAdvice words the advice StopNode, which is the same for all front ends.
const StopNodeAdvice = "stop the node, and retry when the running fold lists it as offline or silent, which can take " +
	"eleven minutes; a node without runs is never probed, so if it is gone, delete its retained state at the broker"

// StartFoldAdvice words the advice StartFold.
const StartFoldAdvice = "start the fold or reconnect it to its broker, and retry when it lists the node as offline or silent"

// sameTextError is an error that also matches kind, without mentioning it.
type sameTextError struct {
	error
	kind error
}

func (e sameTextError) Unwrap() []error { return []error{e.error, e.kind} }
