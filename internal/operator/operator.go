// Package operator carries the name of the operator who has asked for an action, from the request to the audit log.
//
// The name travels in the context, because the actions are public functions with fixed signatures.
package operator

import "context"

type contextKey struct{}

// With returns a context whose actions are those of the named operator. The name has no white space, and may be empty.
func With(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, contextKey{}, name)
}

// Name returns the name that With has set, or "".
func Name(ctx context.Context) string {
	name, _ := ctx.Value(contextKey{}).(string)
	return name
}
