package durable

import (
	"context"

	"postrider/internal/builtin"
	"postrider/node"
)

// Open is [node.Open] with the app added to the options, for a program that has its own command line.
func (app App) Open(ctx context.Context, path string, o node.Options) (*node.Node, error) {
	declared, err := app.build(o.Logger)
	if wanted := builtin.Requested(ctx); wanted != nil {
		*wanted = declared
		return nil, err
	}

	if err != nil {
		return nil, err
	}
	return declared.Open(ctx, path, o)
}
