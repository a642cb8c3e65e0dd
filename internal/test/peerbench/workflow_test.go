package peerbench

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
	"golang.org/x/sync/errgroup"

	"postrider/durable"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

const operations = 10

// BenchmarkReportGoWorkflow compares a Go workflow of ten operations with one of DBOS. Both engines are in this process,
// and have the same disk and SQLite driver, with synchronous=FULL. Each operation adds one to a number. A workflow is timed
// from the call that starts it until its caller has the result.
//
// After a crash, Run repeats an interrupted function, as a DBOS step does. Call performs it at most once.
func BenchmarkReportGoWorkflow(b *testing.B) {
	for _, operation := range []string{"run", "call"} {
		for _, c := range []struct{ atOnce, workflows int }{{1, 64}, {32, 256}} {
			b.Run(fmt.Sprint(operation, "/", c.atOnce), func(b *testing.B) {
				ours, p := startApp(b, operation), startPeer(b)
				engines := []func() round{
					func() round { return measure(b, c.workflows, c.atOnce, ours) },
					func() round { return measure(b, c.workflows, c.atOnce, p.addTen) },
				}

				const rounds = 7
				benchtest.Alternate(1, engines...) // to warm up
				report(b, benchtest.Alternate(rounds, engines...))
				p.checkStored((1+rounds)*c.workflows*operations, 1)
			})
		}
	}
}

type round struct{ rate, cpuMS float64 }

// measure runs workflows, each of which must return the number of its operations.
func measure(b *testing.B, workflows, atOnce int, workflow func() (int, error)) round {
	var group errgroup.Group
	group.SetLimit(atOnce)

	begin, used := time.Now(), cpuTime(b)
	for range workflows {
		group.Go(func() error {
			total, err := workflow()
			if err == nil && total != operations {
				return fmt.Errorf("a workflow has returned %d", total)
			}
			return err
		})
	}
	benchtest.Must(b, group.Wait())

	n := float64(workflows)
	return round{n / time.Since(begin).Seconds(), 1000 * (cpuTime(b) - used).Seconds() / n}
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	benchtest.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// report compares the rates, and adds the CPU time per workflow, which varies less on a busy machine.
func report(b *testing.B, results [][]round) {
	var rates, cpu [2][]float64
	for engine, rounds := range results {
		for _, r := range rounds {
			rates[engine], cpu[engine] = append(rates[engine], r.rate), append(cpu[engine], r.cpuMS)
		}
	}

	benchtest.Report(b, "workflows/s", rates[0], rates[1])
	b.ReportMetric(benchtest.Median(cpu[0]), "CPU-ms")
	b.ReportMetric(benchtest.Median(cpu[1]), "peer-CPU-ms")
}

func increment(_ context.Context, n int) (int, error) { return n + 1, nil }

// startApp starts a node without a broker, and returns a function that runs a workflow on it.
func startApp(b *testing.B, operation string) func() (int, error) {
	tool := durable.NewTool("increment", increment)
	addTen := durable.NewWorkflow("add", func(w *durable.Workflow, n int) (_ int, err error) {
		for i := 0; i < operations && err == nil; i++ {
			if operation == "call" {
				n, err = tool.Call(w, n)
			} else {
				n, err = durable.Run(w, "increment", n, increment)
			}
		}
		return n, err
	})

	options := node.Options{Name: "bench", Logger: slog.New(slog.DiscardHandler)}
	n, err := durable.App{tool, addTen}.Open(b.Context(), filepath.Join(b.TempDir(), "node.db"), options)
	benchtest.Must(b, err)

	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(b.Context()); err != nil {
			b.Error(err)
		}
	})
	b.Cleanup(func() {
		running.Wait()
		benchtest.Must(b, n.Close())
	})

	return func() (int, error) {
		ctx, cancel := context.WithTimeout(b.Context(), testkit.Timeout)
		defer cancel()

		run := rand.Text()
		if err := addTen.Start(ctx, n, run, 0); err != nil {
			return 0, err
		}
		return addTen.Result(ctx, n, run)
	}
}

// addTenInDBOS has numbers as text, for the serializer verbatim.
func addTenInDBOS(ctx dbos.Context, number string) (_ string, err error) {
	for i := 0; i < operations && err == nil; i++ {
		number, err = dbos.RunAsStep(ctx, func(context.Context) (string, error) {
			n, err := strconv.Atoi(number)
			return strconv.Itoa(n + 1), err
		}, dbos.WithStepName("increment"))
	}
	return number, err
}

func (p *peer) addTen() (int, error) {
	handle, err := dbos.RunWorkflow(p.ctx, addTenInDBOS, "0")
	if err != nil {
		return 0, err
	}

	number, err := handle.GetResult(dbos.WithHandleTimeout(testkit.Timeout))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(number)
}
