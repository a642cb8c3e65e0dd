//go:build sdk && linux

package sdktest

import (
	"os/exec"
	"slices"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
)

// BenchmarkReportEngines compares a Python workflow of ten operations with the same on DBOS and Restate. The operations
// are either ctx.call, which is performed at most once, or ctx.run, which a crash may repeat as it does on the peers.
// docs/internals/benchmarks.md says where the time goes.
//
// It installs pinned versions of the peers, whose apps are in internal/test/peerbench. The engines take turns in each
// round, and HTTP connections stay open.
func BenchmarkReportEngines(b *testing.B) {
	installed := installPeers(b)
	benchtest.InstallRestate(b)
	benchtest.Offline(b, func() []string { return []string{"TEST_BINARY=" + bintest.Release(b)} })

	starters := map[string]starter{
		"dbos":    installed.dbos,
		"restate": installed.restate("hypercorn"),
		"granian": installed.restate("granian"),
	}
	for _, kind := range workflowKinds {
		starters[kind.name] = currentStack().engine(kind.workflow, "CONCURRENT="+kind.concurrent)
	}
	onFastDisk := func(*exec.Cmd) {}

	for _, c := range []struct {
		name, unit        string
		disk              func(*exec.Cmd)
		rounds, workflows int
		measure           func(e engine, b *testing.B, workflows int) float64
	}{
		{"fsyncs", "fsyncs/call", benchtest.OnSlowDisk, 1, 15, engine.fsyncsPerCall},
		{"slow", "ms", benchtest.OnSlowDisk, 5, 3, engine.latency},
		{"fast", "ms", onFastDisk, 21, 15, engine.latency},
		{"rate", "workflows/s", onFastDisk, 11, 6 * inFlight, engine.rate},
		{"cpu", "CPU-ms", onFastDisk, 3, 6 * inFlight, engine.cpuPerWorkflow},
		{"grouped", "workflows/s", benchtest.OnSlowDisk, 3, 4 * inFlight, engine.rate},
	} {
		b.Run(c.name, func(b *testing.B) {
			var measurements []func() float64
			names := selectedEngines(b)
			for _, name := range names {
				e := starters[name](b, c.disk)
				defer e.stop()

				must(b, e.run())
				c.measure(e, b, c.workflows/3) // warms up
				measurements = append(measurements, func() float64 { return c.measure(e, b, c.workflows) })
			}
			reportPairs(b, c.unit, names, benchtest.Alternate(c.rounds, measurements...))
		})
	}

	// Each engine runs alone here, because processes split the cost of the pages that they share.
	b.Run("memory", func(b *testing.B) {
		var results [][]float64
		names := selectedEngines(b)
		for _, name := range names {
			e := starters[name](b, onFastDisk)
			e.rate(b, 10*inFlight)
			results = append(results, []float64{memoryMiB(b, "Pss", e.processes(b))})
			e.stop()
		}
		reportPairs(b, "MiB", names, results)
	})
}

// workflowKinds are workflows of the app bench. The function of runs is not async, so a concurrent one needs a thread.
var workflowKinds = []struct{ name, workflow, concurrent string }{
	{"concurrent", "calls", "1"},
	{"call", "calls", ""},
	{"async", "async_runs", "1"},
	{"thread", "runs", "1"},
	{"run", "runs", ""},
}

var baselines = []string{"run", "dbos", "restate", "granian"}

// selectedEngines returns the kinds of workflow and the baselines of the pairs that -bench selects.
func selectedEngines(b *testing.B) (names []string) {
	for _, kind := range workflowKinds {
		if benchtest.Selected(b, 1, kind.name) {
			names = append(names, kind.name)
		}
	}
	for _, baseline := range baselines {
		if benchtest.Selected(b, 2, baseline) && !slices.Contains(names, baseline) {
			names = append(names, baseline)
		}
	}
	return names
}

// reportPairs reports each kind of workflow against each baseline. The results are in the order of the names.
func reportPairs(b *testing.B, unit string, names []string, results [][]float64) {
	for _, kind := range workflowKinds {
		for _, baseline := range baselines {
			i, j := slices.Index(names, kind.name), slices.Index(names, baseline)
			if i >= 0 && j >= 0 {
				b.Run(kind.name+"/"+baseline, func(b *testing.B) { benchtest.Report(b, unit, results[i], results[j]) })
			}
		}
	}
}

// latency returns the median milliseconds of workflows that run one at a time.
func (e engine) latency(b *testing.B, workflows int) float64 {
	var latencies []float64
	for range workflows {
		begin := time.Now()
		must(b, e.run())
		latencies = append(latencies, 1000*time.Since(begin).Seconds())
	}
	return benchtest.Median(latencies)
}

func (e engine) fsyncsPerCall(b *testing.B, workflows int) float64 {
	before := benchtest.Fsyncs(b, e.commands[0])
	e.latency(b, workflows)

	perCall := (benchtest.Fsyncs(b, e.commands[0]) - before) / float64(10*workflows)
	if perCall < 1 {
		b.Errorf("%s does not sync every operation: %.2f fsyncs for each", e.commands[0], perCall)
	}
	return perCall
}

func (e engine) rate(b *testing.B, workflows int) float64 {
	begin := time.Now()
	concurrently(b, workflows, e.run)
	return float64(workflows) / time.Since(begin).Seconds()
}

func (e engine) cpuPerWorkflow(b *testing.B, workflows int) float64 {
	before := cpuSeconds(b, e.processes(b))
	e.rate(b, workflows)
	return 1000 * (cpuSeconds(b, e.processes(b)) - before) / float64(workflows)
}

func (e engine) processes(b *testing.B) (pids []int) {
	for _, cmd := range e.commands {
		pids = append(pids, withDescendants(b, cmd.Process.Pid)...)
	}
	return pids
}
