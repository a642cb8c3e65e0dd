//go:build faults

package compat

import (
	"testing"
	"time"

	"postrider/internal/test/benchtest"
)

// BenchmarkReportPipeline measures the messages per second of a whole system, from the device's first publish until the
// fold has stored every event. Each round has new processes and databases.
//
// Mosquitto has its default settings, except for an unlimited queue. Measuring starts after one reading per run, and
// ends with a check that the fold has each reading's event exactly once.
func BenchmarkReportPipeline(b *testing.B) {
	const runs, readings = 50, 10_000
	rate := func() float64 {
		s := startSystem(b, systemOptions{runs: runs})
		defer s.fold.stop()
		defer s.node.stop()

		begin := time.Now()
		s.send(readings)
		return readings / s.awaitEvents().Sub(begin).Seconds()
	}
	b.ReportMetric(benchtest.Median(benchtest.Alternate(5, rate)[0]), "messages/s")
}
