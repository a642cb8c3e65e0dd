package durable

import (
	"context"
	"errors"

	"postrider/internal/builtin"
	"postrider/internal/wiring"
	"postrider/node"
)

// Open is [node.Open] with the app added to the options, for a program that has its own command line.
func (app App) Open(ctx context.Context, path string, o node.Options) (*node.Node, error) {
	declared, err := app.build(o.Logger)
	if wanted := builtin.Requested(ctx); wanted != nil {
		*wanted = declared
		return nil, err
	}

	if err = errors.Join(err, declared.AddTools(&o), declared.AddAgents(&o)); err != nil {
		return nil, err
	}
	declared.Subscribe(&o)
	return node.Open(wiring.WithApps(ctx, declared.Wire(wiring.AppsOf(ctx))), path, o)
}
