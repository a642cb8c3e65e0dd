// Command steprate measures the executor for BenchmarkBarWithoutCalls, which also compiles it against an earlier commit. For each
// line "RUNS STEPS" on stdin, it performs that many steps in the database that its argument names, and prints the steps per second.
// If both numbers are equal, each run ends with its only step, in a new database.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"postrider/agent"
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
	options := sqlite.Options{Logger: slog.New(slog.DiscardHandler)}
	n, err := bench.Open(ctx, db, options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Store.Close()) }()
	for round := 0; ; round++ {
		var runs, steps int
		if _, err := fmt.Fscanln(requests, &runs, &steps); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		step := bench.Step
		if runs == steps { // Feed uses the same run names in each round
			fresh, err := bench.Open(ctx, fmt.Sprint(db, round), options)
			if err != nil {
				return err
			}
			old := n
			n, step = fresh, lastStep
			if err := old.Store.Close(); err != nil {
				return err
			}
		}
		if err := n.Feed(ctx, runs, steps); err != nil {
			return err
		}
		took, err := n.Steps(ctx, step, 0, steps)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(rates, float64(steps)/took.Seconds()); err != nil {
			return err
		}
	}
}

func lastStep(ctx context.Context, s agent.Step) (agent.Effects, error) {
	e, err := bench.Step(ctx, s)
	e.Next = agent.Done
	return e, err
}
