//go:build sdk && linux

package sdktest

import (
	"os/exec"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
)

// BenchmarkReportEngines compares a Python workflow of ten operations with the same on DBOS and Restate. The operations
// are either ctx.call, which is performed at most once, or ctx.run, which a crash may repeat as it does on the peers.
//
// It installs pinned versions of the peers, whose apps are in internal/test/peerbench. The engines take turns in each
// round, and HTTP connections stay open. A round has 15 workflows in "fsyncs" and "fast", 3 in "slow", 192 in "rate"
// and 128 in "grouped". The profiles below are those of the concurrent workflow.
//
// In "fast", a call makes three round trips: the step, the ping and the function. ctx.run makes one. The node takes 66%
// of the CPU time, the step 23% and the tool process 11%. Within the node, SQL takes 33%, the commit 11% and Go's
// scheduler 21%. Leaving out the ping would save 8%, but a dead process could then make a call uncertain.
//
// In "slow", Postrider has 11 commits and DBOS 12. In "grouped", a call has three writes, and ctx.run has one. The rate
// depends on how many of the three share a transaction; see sqlite.Hold.
//
// In "rate", two cores are 85% busy. Within the node, SQL takes 44%, commits 10%, the exchanges with the tool process
// 13%, those with the step 13%, and Go's scheduler and stack growth 13%. No statement takes more than 5%. The resident
// process is busy for half of the time, because it gets one request at a time. Sending the next request ahead would
// add 20% to the rate, but its stderr, timeouts and crashes would no longer belong to one step. Holding each
// transaction for the whole MaxHold would add 9%, but would delay a lamp's message by that time.
func BenchmarkReportEngines(b *testing.B) {
	// At each start, Restate looks for a newer release on the internet, even with its telemetry off.
	installed := peers(offline(b, installPeers))
	postrider := currentStack().engine
	starters := []starter{
		postrider("calls", "CONCURRENT=1"), postrider("calls"), postrider("runs"), installed.dbos, installed.restate,
	}
	onFastDisk := func(*exec.Cmd) {}

	for _, c := range []struct {
		name, unit        string
		disk              func(*exec.Cmd)
		rounds, workflows int
		measure           func(e engine, b *testing.B, workflows int) float64
	}{
		{"fsyncs", "fsyncs/call", onSlowDisk, 1, 15, engine.fsyncsPerCall},
		{"slow", "ms", onSlowDisk, 5, 3, engine.latency},
		{"fast", "ms", onFastDisk, 7, 15, engine.latency},
		{"rate", "workflows/s", onFastDisk, 5, 6 * inFlight, engine.rate},
		{"grouped", "workflows/s", onSlowDisk, 3, 4 * inFlight, engine.rate},
	} {
		b.Run(c.name, func(b *testing.B) {
			var measurements []func() float64
			for _, start := range starters {
				e := start(b, c.disk)
				defer e.stop()

				must(b, e.run())
				c.measure(e, b, c.workflows/3) // warms up
				measurements = append(measurements, func() float64 { return c.measure(e, b, c.workflows) })
			}
			reportPairs(b, c.unit, benchtest.Alternate(c.rounds, measurements...))
		})
	}

	// Each engine runs alone here, because processes split the cost of the pages that they share.
	b.Run("memory", func(b *testing.B) {
		var results [][]float64
		for _, start := range starters {
			e := start(b, onFastDisk)
			e.rate(b, 10*inFlight)
			results = append(results, []float64{e.memory(b)})
			e.stop()
		}
		reportPairs(b, "MiB", results)
	})
}

// reportPairs reports each kind of workflow against each peer. The results are in the order of these names.
func reportPairs(b *testing.B, unit string, results [][]float64) {
	for i, kind := range []string{"concurrent", "call", "run"} {
		for j, peer := range []string{"dbos", "restate"} {
			b.Run(kind+"/"+peer, func(b *testing.B) { benchtest.Report(b, unit, results[i], results[3+j]) })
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
	before := fsyncs(b, e.commands[0])
	e.latency(b, workflows)

	perCall := (fsyncs(b, e.commands[0]) - before) / float64(10*workflows)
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

func (e engine) memory(b *testing.B) (mib float64) {
	for _, cmd := range e.commands {
		mib += memoryMiB(b, "Pss", withDescendants(b, cmd.Process.Pid))
	}
	return mib
}
