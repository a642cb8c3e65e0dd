package ops

import (
	"context"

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
