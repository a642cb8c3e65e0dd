//go:build linux

package peerbench

import (
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"postrider/internal/test/benchtest"
)

// load is a group of rows. In each round, every caller starts one workflow after another for the duration.
type load struct {
	slowDisk bool
	callers  int
	rounds   int
	duration time.Duration
}

// BenchmarkReportGoWorkflow compares a Go workflow of ten operations with the same on DBOS and Restate. Its results are
// named DISK/CALLERS/OPERATION/PEER, such as fast/32/call/restate. docs/internals/benchmarks.md has the method.
func BenchmarkReportGoWorkflow(b *testing.B) {
	if name := os.Getenv(engineVariable); name != "" {
		serveRounds(b, name)
		return
	}

	requireDisk(b)
	benchtest.InstallRestate(b)
	benchtest.Offline(b, func() []string { return nil })

	b.Run("fast", func(b *testing.B) {
		b.Run("1", load{callers: 1, rounds: 11, duration: 700 * time.Millisecond}.compare)
		b.Run("32", load{callers: maxAtOnce, rounds: 11, duration: time.Second}.compare)
	})
	b.Run("slow", func(b *testing.B) {
		b.Run("1", load{slowDisk: true, callers: 1, rounds: 5, duration: 700 * time.Millisecond}.compare)
		b.Run("32", load{slowDisk: true, callers: maxAtOnce, rounds: 5, duration: 2 * time.Second}.compare)
	})
}

func requireDisk(b *testing.B) {
	var fs syscall.Statfs_t
	benchtest.Must(b, syscall.Statfs(os.TempDir(), &fs))
	if fs.Type == unix.TMPFS_MAGIC {
		b.Fatalf("%s is in memory, where an fsync does nothing; set TMPDIR to a directory on a disk", os.TempDir())
	}
}

// compare measures the engines that -bench selects in turns, and reports each operation against each peer.
func (l load) compare(b *testing.B) {
	ours, peers := selected(b, 1, "run", "call"), selected(b, 2, "dbos", "restate")

	var measurements []func() round
	for _, name := range slices.Concat(ours, peers) {
		e := startEngine(b, name, l.slowDisk)
		measurements = append(measurements, func() round { return l.measure(b, e) })
	}
	benchtest.Alternate(1, measurements...) // to warm up
	results := benchtest.Alternate(l.rounds, measurements...)

	for i, operation := range ours {
		for j, peer := range peers {
			b.Run(operation+"/"+peer, func(b *testing.B) { l.report(b, results[i], results[len(ours)+j]) })
		}
	}
}

func selected(b *testing.B, depth int, names ...string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !benchtest.Selected(b, depth, name) })
}

// round has the workflows per second, and the costs of one workflow. Fsyncs are counted only on the slow disk.
type round struct{ rate, cpuMS, fsyncs float64 }

func (l load) measure(b *testing.B, e *engine) round {
	cpu, fsyncs := benchtest.CPUSeconds(b, e.pids), e.fsyncs()
	workflows, took, err := e.runRound(l.callers, l.duration)
	benchtest.Must(b, err)

	n := float64(workflows)
	r := round{
		rate:   n / took.Seconds(),
		cpuMS:  1000 * (benchtest.CPUSeconds(b, e.pids) - cpu) / n,
		fsyncs: (e.fsyncs() - fsyncs) / n,
	}

	if l.slowDisk {
		// Callers may share an fsync, but each of them must wait for one after every operation.
		minFsyncs := operations / float64(l.callers)
		maxRate := 1 / (minFsyncs * benchtest.SlowFsync.Seconds())
		if r.fsyncs < minFsyncs || r.rate > maxRate {
			b.Fatalf("%s does not wait for a slow fsync after each operation: %.2f fsyncs/workflow, %.1f workflows/s",
				e.name, r.fsyncs, r.rate)
		}
	}
	return r
}

// report compares the rates, and adds the costs of a workflow, which vary less on a busy machine.
func (l load) report(b *testing.B, ours, peer []round) {
	rate := func(r round) float64 { return r.rate }
	benchtest.Report(b, "workflows/s", column(ours, rate), column(peer, rate))

	reportCost := func(unit string, cost func(round) float64) {
		b.ReportMetric(benchtest.Median(column(ours, cost)), unit)
		b.ReportMetric(benchtest.Median(column(peer, cost)), "peer-"+unit)
	}
	reportCost("CPU-ms", func(r round) float64 { return r.cpuMS })
	if l.slowDisk {
		reportCost("fsyncs", func(r round) float64 { return r.fsyncs })
	}
}

func column(rounds []round, field func(round) float64) (values []float64) {
	for _, r := range rounds {
		values = append(values, field(r))
	}
	return values
}
