//go:build faults

package compat

import (
	"fmt"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
)

// BenchmarkReportPipeline compares the messages per second of a whole system with that of 0.1.0, from the device's first publish
// until the fold has stored every event. Each round has new processes and databases.
//
// Mosquitto has its default settings, except for an unlimited queue. Measuring starts after one reading per run, and
// ends with a check that the fold has each reading's event exactly once.
func BenchmarkReportPipeline(b *testing.B) {
	for _, c := range []struct{ runs, readings int }{{1, 5000}, {50, 10_000}} {
		b.Run(fmt.Sprint(c.runs), func(b *testing.B) {
			rate := func(version func(testing.TB, string) binary) func() float64 {
				return func() float64 {
					s := startSystem(b, version(b, b.TempDir()), systemOptions{runs: c.runs})
					defer s.fold.stop()
					defer s.node.stop()
					begin := time.Now()
					s.send(c.readings)
					return float64(c.readings) / s.awaitEvents().Sub(begin).Seconds()
				}
			}
			benchtest.Compare(b, 5, "messages/s", rate(current), rate(v010.in))
		})
	}
}
