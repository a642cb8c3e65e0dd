//go:build sdk

package sdktest

import (
	"encoding/json"
	"os/exec"
	"testing"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/bintest"
	"postrider/internal/test/released"
)

// BenchmarkReportGoRates compares the step rates that postrider bench reports for a Go agent with those of 0.4.0.
// The databases are in memory, because a disk varies by far more than the 5% in question.
func BenchmarkReportGoRates(b *testing.B) {
	current, old := bintest.Release(b), released.V040.Binary(b)

	bench := func(binary string) func() object {
		return func() (report object) {
			cmd := exec.CommandContext(b.Context(), binary, "bench", "--dir", "/dev/shm", "--for", "500ms", "-o", "json")
			out, err := cmd.Output()
			must(b, err)
			must(b, json.Unmarshal(out, &report))
			return report
		}
	}
	reports := benchtest.Alternate(25, bench(current), bench(old))

	for _, name := range []string{"alone", "pure", "together"} {
		rates := func(reports []object) (rates []float64) {
			for _, report := range reports {
				rates = append(rates, report["steps_per_second_"+name].(float64))
			}
			return rates
		}
		b.Run(name, func(b *testing.B) { benchtest.Report(b, "steps/s", rates(reports[0]), rates(reports[1])) })
	}
}
