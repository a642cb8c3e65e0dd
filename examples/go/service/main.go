// Service is a shop with its own tables and its own HTTP API. An order's row, its message, its event and the start of its
// workflow are committed together. The workflow takes the items from the stock, and returns them unless the order is paid.
package main

import (
	"context"
	"embed"
	"flag"
	"log/slog"

	"postrider/durable"
	"postrider/durable/cli"
	"postrider/node"
)

//go:embed migrations
var migrations embed.FS

var app = durable.App{durable.Migrations(migrations), take, putBack, markPaid, order}

func main() {
	flags := flag.NewFlagSet("service", flag.ContinueOnError)
	web := flags.String("web", "127.0.0.1:8080", "`ADDRESS` of the shop's API")

	cli.Main(app, cli.Options{
		Flags: flags,
		Setup: func(_ context.Context, log *slog.Logger) (func() error, error) {
			slog.SetDefault(log) // the API logs in the node's format
			return nil, nil
		},
		Serve: func(ctx context.Context, n *node.Node) error { return serve(ctx, *web, routes(n)) },
	})
}
