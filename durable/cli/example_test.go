package cli_test

import (
	"context"
	"flag"
	"log/slog"
	"os"

	"postrider/durable"
	"postrider/durable/cli"
)

// This is the main function of a program whose tool needs an open file. Start it with go run . dev --ledger sales.txt.
func ExampleMain() {
	var ledger *os.File
	book := durable.NewTool("book", func(_ context.Context, item string) (int, error) {
		return ledger.WriteString(item + "\n")
	})
	sale := durable.NewWorkflow("sale", book.Call)

	flags := flag.NewFlagSet("", flag.ContinueOnError)
	path := flags.String("ledger", "ledger.txt", "`FILE` that lists the sales")

	cli.Main(durable.App{book, sale}, cli.Options{
		Flags: flags,
		Setup: func(context.Context, *slog.Logger) (cleanup func() error, err error) {
			ledger, err = os.OpenFile(*path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
			return ledger.Close, err
		},
	})
}
