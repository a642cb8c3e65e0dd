// Package cli gives an app's program Postrider's command line.
package cli

import (
	"context"
	"fmt"
	"os"

	"postrider/durable"
	"postrider/internal/builtin"
	"postrider/internal/cli"
)

// Options adds to the command line. The zero value works.
type Options struct{}

// Main runs the command that os.Args names, such as dev, serve or send, and exits.
func Main(app durable.App, _ Options) {
	declared, err := builtin.Of(context.Background(), app, nil)
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(2)
	}
	os.Exit(cli.MainWith(declared))
}
