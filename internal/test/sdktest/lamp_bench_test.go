//go:build sdk && linux

package sdktest

import (
	"context"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/released"
)

// BenchmarkReportBusyLamp compares a handler's latency with that in the last release, while its app completes 32
// concurrent workflows at once. A round is the median of 101 inputs, from the HTTP request to the response that follows
// the step's commit. In "shared", the handler borrows the resident process.
func BenchmarkReportBusyLamp(b *testing.B) {
	r := released.Last
	old := stack{r.Binary, r.Extract(b, "sdk") + "/sdk", currentStack().apps}

	for _, c := range []struct {
		name, workflow string
		flags          []string
	}{
		{"run", "async_runs", nil},
		{"call", "calls", nil},
		{"shared", "async_runs", []string{"--agent-procs", "1"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			now, before := busyLatency(b, currentStack(), c.workflow, c.flags), busyLatency(b, old, c.workflow, c.flags)
			benchtest.Alternate(1, now, before) // warms up
			benchtest.Compare(b, 7, "ms", now, before)
		})
	}
}

// busyLatency starts a node, and returns the measurement.
func busyLatency(b *testing.B, s stack, workflow string, flags []string) func() float64 {
	p := s.newProject(b, python)
	args := []string{"serve", "--no-relay", "--share-results", workflow, "--app", p.program("bench")}
	n := p.newNode(append(args, flags...)...)
	n.env = []string{"CONCURRENT=1"}
	n.start()
	load := newClient(b)

	return func() float64 {
		var clients errgroup.Group
		measuring, stop := context.WithCancel(b.Context())
		for range inFlight {
			clients.Go(func() (err error) {
				for err == nil && measuring.Err() == nil {
					err = n.completeWorkflow(load, workflow)
				}
				return err
			})
		}
		defer func() {
			stop()
			must(b, clients.Wait())
		}()

		milliseconds := make([]float64, 101)
		for i := range milliseconds {
			begin := <-time.After(7 * time.Millisecond)
			fetch[object](n, runPath("counter", "lamp")+"/inputs?type=reading&wait=1m", object{"celsius": 1})
			milliseconds[i] = 1000 * time.Since(begin).Seconds()
		}
		return benchtest.Median(milliseconds)
	}
}
