//go:build faults

package e2e

import (
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/pgtest"
)

// BenchmarkReportFleet runs fleets of 10, 1,000 and 10,000 nodes at the same time, each with its own broker, fold and
// PostgreSQL. Eight nodes of each are real, and stay online.
//
// The nodes join within 30 s. Bytes and "steady" are measured for two minutes, from 30 s after the fold has polled
// every node. Meanwhile one simulated node in 20, and at least one, stops or is killed every 30 s, and returns 30 s
// later. "cpu" and "memory" cover the fold, which has its default settings, from its start until PostgreSQL has every
// event. A wrong event or an alarm fails the benchmark.
func BenchmarkReportFleet(b *testing.B) {
	if !pgtest.Installed() {
		b.Skip("PostgreSQL is not installed")
	}

	const realNodes, period, share, measuredRounds = 8, 30 * time.Second, 20, 4
	var fleets [3]*scaleFleet
	for i, nodes := range [...]int{10, 1000, 10_000} {
		fleets[i] = startScaleFleet(b, scaleSize{real: realNodes, simulated: nodes - realNodes, hosts: 1, period: period})
	}
	round := func(plan func(*scaleNode) turn) {
		var waits []func()
		for _, f := range fleets {
			waits = append(waits, f.startRound(period, plan))
		}
		for _, wait := range waits {
			wait()
		}
	}

	// A node's first two polls, and the heads that answer them, are not its usual traffic.
	for _, f := range fleets {
		f.awaitJoined(func() { round(ordinaryTurn) })
	}
	round(ordinaryTurn)

	var start, perMinute, total [3]usage
	for i, f := range fleets {
		start[i] = f.usage()
	}
	for i := range measuredRounds {
		round(func(n *scaleNode) turn { return turn{stop: n.sim != nil && n.number%share == i%2, kill: i < 2} })
	}

	for i, f := range fleets {
		perMinute[i] = f.usage().perMinuteSince(start[i])
	}
	for i, f := range fleets { // a fold that had fallen behind, or did not poll, would be cheap too
		f.awaitAllEvents()
		benchtest.Must(b, f.sim.checkPolls(3))
		total[i] = f.usage()
	}
	for _, f := range fleets {
		f.checkEvents()
		if problems := f.takeProblems(); len(problems) > 0 {
			b.Errorf("false alarms among %d nodes:\n%s", len(f.nodes), summarize(problems))
		}
	}

	report := func(name, unit string, what, against float64) {
		b.Run(name, func(b *testing.B) {
			benchtest.Compare(b, 1, unit, func() float64 { return what }, func() float64 { return against })
		})
	}
	report("received/1000", "kB/min", perMinute[1].received, perMinute[0].received)
	report("received/10000", "kB/min", perMinute[2].received, perMinute[0].received)
	report("sent", "kB/min", perMinute[2].sent, perMinute[0].sent)
	report("cpu", "CPU-s", total[2].foldCPU, total[1].foldCPU)
	report("steady", "CPU-s/min", perMinute[2].foldCPU, perMinute[1].foldCPU)
	b.Run("memory", func(b *testing.B) { b.ReportMetric(float64(peakMemory(b, fleets[2].fold)), "MiB") })
}
