package durable_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"postrider/durable"
	"postrider/node"
)

// A program with its own command line hosts an app, starts a workflow and waits for its result.
func ExampleApp_Open() {
	checkout := durable.NewWorkflow("checkout", func(_ *durable.Workflow, cents int) (string, error) {
		if cents <= 0 {
			return "", &durable.Failure{Text: "the cart is empty", Code: "empty"}
		}
		return fmt.Sprint("paid ", cents), nil
	})

	dir, _ := os.MkdirTemp("", "shop")
	defer os.RemoveAll(dir)

	ctx, options := context.Background(), node.Options{Name: "shop", Logger: slog.New(slog.DiscardHandler)}
	n, err := durable.App{checkout}.Open(ctx, filepath.Join(dir, "shop.db"), options)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()
	go func() { _ = n.Run(ctx) }() // if it fails, Result returns node.ErrStopped

	for i, cents := range []int{1250, 0} {
		run := fmt.Sprint("order-", i+1)
		if err := checkout.Start(ctx, n, run, cents); err != nil {
			fmt.Println(err)
			return
		}

		receipt, err := checkout.Result(ctx, n, run)
		if failure, ok := errors.AsType[*durable.Failure](err); ok {
			fmt.Println(run, "has failed:", failure.Code)
		} else {
			fmt.Println(run, receipt, err)
		}
	}
	// Output:
	// order-1 paid 1250 <nil>
	// order-2 has failed: empty
}
