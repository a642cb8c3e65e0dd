package durable_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"postrider/durable"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func page(context.Context, int) (string, error) { return strings.Repeat("x", 2000), nil }

// loopOfRuns executes a function with a result of 2 kB as often as its input says.
func loopOfRuns(kind string) durable.WorkflowDef[int, int] {
	return durable.NewWorkflow("w", func(w *W, length int) (bytes int, _ error) {
		for i := range length {
			f := page
			switch kind {
			case "literal":
				f = func(ctx context.Context, n int) (string, error) { return page(ctx, n) }
			case "closure":
				f = func(ctx context.Context, _ int) (string, error) { return page(ctx, i) }
			}

			text, err := durable.Run(w, "page", i, f)
			if err != nil {
				return 0, err
			}
			bytes += len(text)
		}
		return bytes, nil
	})
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	testkit.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkReportGoLoop compares the CPU time of a Run with a result of 2 kB in a loop of 1,000 with that in loops of 100.
func BenchmarkReportGoLoop(b *testing.B) {
	for _, kind := range []string{"declared", "literal", "closure"} {
		b.Run(kind, func(b *testing.B) {
			flow := loopOfRuns(kind)
			n := embedded(b, durable.App{flow}, embeddedPath(b), node.Options{})

			runs := 0
			cost := func(length int) func() float64 {
				return func() float64 {
					before := cpuTime(b)
					for range 1000 / length {
						runs++
						testkit.Must(b, flow.Start(b.Context(), n, fmt.Sprint(runs), length))
						_, err := flow.Result(b.Context(), n, fmt.Sprint(runs))
						testkit.Must(b, err)
					}
					return (cpuTime(b) - before).Seconds()
				}
			}
			benchtest.Compare(b, 3, "CPU-ms/Run", cost(1000), cost(100))
		})
	}
}

// BenchmarkReportGoKept measures the heap and the stacks that remain after one input for each of 40 runs of 1.2 MB.
func BenchmarkReportGoKept(b *testing.B) {
	app := durable.App{charge, hoarder("w", new(atomic.Int32))}
	long := newStepper(b, host(b, app), "w", "r").hoard(600, 1850).request
	workflows := host(b, app)

	before := heldMiB()
	for i := range 40 {
		s := newStepper(b, workflows, "w", fmt.Sprint(i))
		s.request.Number = long.Number
		s.request.State = append([]byte(nil), long.State...)
		s.step(inputOf("text", ""))
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(heldMiB()-before, "MiB")
}
