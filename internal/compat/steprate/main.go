// Command steprate measures the executor for BenchmarkBarWithoutCalls, which also compiles it against an earlier commit. For each
// line "RUNS STEPS" on stdin, it performs that many steps in the database that its argument names, and prints the steps per second.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"postrider/internal/bench"
	"postrider/internal/sqlite"
)

func main() {
	if err := measure(context.Background(), os.Args[1], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1) //nolint:forbidigo // this is the main function of a separate program
	}
}

func measure(ctx context.Context, db string, requests io.Reader, rates io.Writer) (err error) {
	n, err := bench.Open(ctx, db, sqlite.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Store.Close()) }()
	for {
		var runs, steps int
		if _, err := fmt.Fscanln(requests, &runs, &steps); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := n.Feed(ctx, runs, steps); err != nil {
			return err
		}
		took, err := n.Steps(ctx, bench.Step, 0, steps)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(rates, float64(steps)/took.Seconds()); err != nil {
			return err
		}
	}
}
