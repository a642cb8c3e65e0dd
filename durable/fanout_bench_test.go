package durable_test

import (
	"context"
	"fmt"
	"testing"

	"postrider/durable"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// BenchmarkReportGoAll compares the CPU time of an operation in an All of 4,000 with that in an All of 100.
//
// The cost still grows, because each step returns a new copy of the whole state, and each garbage collection scans the
// stacks of all branches.
func BenchmarkReportGoAll(b *testing.B) {
	identity := func(_ context.Context, n int) (int, error) { return n, nil }
	echo := durable.NewTool("echo", identity)

	for _, c := range []struct {
		name      string
		operation func(*W, int) (int, error)
	}{
		{"call", echo.Call},
		{"run", func(w *W, i int) (int, error) { return durable.Run(w, "echo", i, identity) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			flow := durable.NewWorkflow("w", func(w *W, width int) (none, error) {
				return none{}, fanOut(w, width, func(w *W, i int) error {
					_, err := c.operation(w, i)
					return err
				})
			})
			n := embedded(b, durable.App{echo, flow}, embeddedPath(b), node.Options{})

			runs := 0
			cost := func(width int) func() float64 {
				return func() float64 {
					before := cpuTime(b)
					for range 4000 / width {
						runs++
						testkit.Must(b, flow.Start(b.Context(), n, fmt.Sprint(runs), width))
						_, err := flow.Result(b.Context(), n, fmt.Sprint(runs))
						testkit.Must(b, err)
					}
					return 1000 * (cpuTime(b) - before).Seconds() / 4000
				}
			}
			benchtest.Compare(b, 1, "CPU-ms/op", cost(4000), cost(100))
		})
	}
}
